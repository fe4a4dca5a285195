/** Tells the operator of `host add` which secrets the hosts still need (SPEC C68). */
import { formatRemedy } from '../../../../src/remedy.ts'
import { isPlacedElsewhere } from '../../../../src/wait-kinds.ts'
import { type FleetHost, peerOfHost } from '../../../fleet/context-file.ts'
import { probe } from '../../../fleet/host-probes.ts'
import { adviseSending, findSecretsFile } from '../../../operator/remedies/secrets-remedies.ts'
import type { Status } from '../../../operator/status/status.ts'
import { remoteOf } from './host-setup.ts'

/** @param status of a peer that has been in the fleet for a while, because a new one may lack the upgrade log */
export async function describeMissingSecrets(status: Status, host: FleetHost): Promise<string[]> {
  const peer = peerOfHost(host)
  const objects = status.peers.find((one) => one.peer === peer)?.objects ?? {}
  const newest = new Map(status.log.filter(({ aborted }) => !aborted).map((one) => [one.classes[0]?.object, one]))
  const notes: string[] = []
  for (const { version, classes } of newest.values()) {
    const file = findSecretsFile(status, version)
    if (file === undefined) continue
    const { name, object, removed } = classes[0]!
    if (removed === true || isPlacedElsewhere(objects[object] ?? { version: 0 })) continue
    const [readable] = await probe(remoteOf(host).ssh, [['readable', file]])
    if (readable === undefined)
      notes.push(
        `${host.name} cannot run ${name} without ${file}; ${formatRemedy(adviseSending(status, version, [host.name], null))}`
      )
  }
  return notes
}
