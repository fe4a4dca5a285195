/**
 * Finds the crashes of versions that are still rolling out (SPEC W14). The halt for a first crash ends with the restart, and only a
 * second crash makes it last. Between the two, the status must not look as if nothing had happened.
 */
import type { Known } from '../problems/kind-definition.ts'
import { findMembers } from '../remedies/server-rollback.ts'
import { findLogged } from '../report/logged-versions.ts'
import type { PeerStatus } from '../report/status.ts'
import { findCase } from './fleet-health.ts'

interface TrialCrash {
  peer: string
  object: string
  version: number
  reason: string | undefined
}

export const listTrialCrashes = (status: Known): TrialCrash[] =>
  status.peers.flatMap((host) => Object.keys(host.health).flatMap((object) => findCrash(status, host, object) ?? []))

function findCrash(status: Known, host: PeerStatus, object: string): TrialCrash | undefined {
  const { version, restarts = 0, cause, reason } = host.health[object]!
  const record = host.objects[object]
  // A kill by another program says nothing about the version.
  if (restarts === 0 || cause === 'killed') return undefined
  if (record?.version !== version || !record.serving) return undefined
  const reachable = findMembers(status, object).filter(({ missed }) => !missed)
  const standing = findLogged(status, version)?.standing
  const isSpreading = standing === 'good' && reachable.some(({ objects }) => objects[object]!.version < version)
  if (standing !== 'on trial' && !isSpreading) return undefined
  // A host with a present fault has a problem of its own.
  if (!reachable.includes(host) || findCase(host, object, record) !== undefined) return undefined
  return { peer: host.peer, object, version, reason }
}
