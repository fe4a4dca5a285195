/** What `undo --restore-data` shows after an earlier run of it (SPEC L31). */
import assert from 'node:assert/strict'
import { type AskHost, describeSurvey } from '../../../../../node/cli/applications/undo/restore-survey.ts'
import type { RestoringRollback } from '../../../../../node/cli/applications/undo/restoring-rollback.ts'
import { expiresUniquelyAt, surveyCoverage } from '../../../../../node/cli/applications/undo/undo-restore.ts'
import { Refusal } from '../../../../../src/errors.ts'
import { unsigned } from '../../../../../src/trust/signed-metadata.ts'
import { FakeFleet } from '../../fake-fleet.ts'

const KEPT = { peer: 'up', copy: 'version-1-until-9', version: 1, since: '2030-01-01T00:00:00Z', changes: [] }

const ask: AskHost = async (host, use) => {
  if (host.peer !== 'up') throw new Refusal('Unreachable', 'it is down')
  return await use({ keptData: async () => ({ ...KEPT, unlisted: 0 }) } as never)
}

/** Returns the line about the host that is down. @param target the rollback for which a directive names that host */
async function describeAfter(target: string): Promise<string> {
  const { status } = new FakeFleet()
  const hosts = ['up', 'down'].map((peer) => ({ ...status.peers[0]!, peer, name: peer, obeys: ['restore'] }))
  const directive = { hash: 'd', what: 'restore', note: '', isLapsed: false, pending: [], cannotObey: [] }
  status.directives = [{ ...directive, covers: { target, peers: ['down'] } }]
  const rollback = { object: 'IntSet', restored: 1, hosts, manifest: {} as never, source: { hash: 'sent' } }
  const lines = describeSurvey(await surveyCoverage(ask, status, rollback satisfies RestoringRollback))
  return lines.filter((line) => line.startsWith('down')).join('\n')
}

describe('a second run of undo --restore-data', () => {
  it('L31: signs another entry, to which the directives of a failed run do not apply', () => {
    const noon = Date.UTC(2030, 0, 1, 12)
    const entryAt = (now: number): Uint8Array => unsigned(3, 'upgrade', {}, expiresUniquelyAt(now))
    assert.notDeepEqual(entryAt(noon), entryAt(noon + 1000))
  })

  it('L31: says that a host keeps its data only if no earlier directive for this rollback names it', async () => {
    assert.match(await describeAfter('sent'), /^[^\n]* may give up its writes because of an earlier run[^\n]*$/)
    assert.match(await describeAfter('unsent'), /^[^\n]* keeps its data and waits, because it cannot be reached$/)
  })
})
