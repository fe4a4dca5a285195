/** How a command that follows a roll-out waits between two statuses. */
import assert from 'node:assert/strict'
import { mkdtempSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { pollOutcome } from '../../../../node/cli/monitoring/wait.ts'
import { Refusal } from '../../../../src/errors.ts'
import { removeDirectory } from '../../../harness/removal.ts'
import { testFleet } from '../../../src/upgrade/fleet.ts'
import { ADDRESS, FakeFleet } from '../fake-fleet.ts'

const HOUR_MS = 3_600_000

describe('a wait that follows changes', () => {
  let directory: string
  before(() => {
    directory = mkdtempSync(join(tmpdir(), 'upstart-wait-'))
    writeFileSync(join(directory, 'root.json'), testFleet().rootBytes)
  })
  after(() => removeDirectory(directory))

  /** The roll-out is done at the third status. */
  async function follow(interval: number, untilChanged: () => Promise<void>): Promise<string> {
    const fleet = new FakeFleet()
    const connect = async () => ({ ...(await fleet.connect()), untilChanged })
    const options = {
      root: join(directory, 'root.json'),
      peer: [ADDRESS],
      for: 3 * HOUR_MS,
      interval,
      followsChanges: true
    }
    let polls = 0
    const read = () => ({ outcome: ++polls === 3 ? ('done' as const) : undefined, text: '', done: 0, of: 1 })
    return (await pollOutcome(connect, options, { out: () => undefined, error: () => undefined }, read)).outcome
  }

  it('does not wait for the end of its interval', async () => {
    assert.equal(await follow(HOUR_MS, async () => undefined), 'done')
  })

  it('polls a peer that is restarting', async () => {
    assert.equal(await follow(10, () => Promise.reject(new Refusal('Unreachable', 'this peer is stopping'))), 'done')
  })
})
