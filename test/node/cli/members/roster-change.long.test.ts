/** SPEC E1, E12: a replicated class keeps its data while the commands change the members of its group, on real peers. */
import assert from 'node:assert/strict'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import type { Status } from '../../../../node/peer/status/report/status.ts'
import { formatCommand } from '../../../../src/remedy.ts'
import { shell } from '../../../docs/pages.ts'
import { Reader } from '../../../docs/reader.ts'
import { until } from '../../../harness/fleet.ts'

describe('the members of a replicated class, on real peers', function () {
  this.timeout(400_000)
  let reader: Reader

  before(async () => {
    reader = await Reader.begin('docs/tasks/replication.md', { awaited: /^$/, ports: [] })
  })
  after(() => reader.close())

  async function run(command: string): Promise<string> {
    const { code, text } = await shell(command, reader.directory, reader.environment)
    assert.equal(code, 0, `${command}\n${text}`)
    return text
  }
  const readStatus = async (): Promise<Status> => JSON.parse(await run('upstart status --json'))
  async function awaitStatus(what: string, holds: (status: Status) => boolean): Promise<Status> {
    await until(what, async () => holds(await readStatus()) || delay(2_000, false), 90_000)
    return await readStatus()
  }
  const findProblem = ({ fleetProblems }: Status) => fleetProblems!.find(({ kind }) => kind === 'no-voters')
  const assertKept = async (): Promise<void> => assert.match(await run('upstart call Seats get A1 --at 1'), /ann/)

  it('E1, E12: the group recovers from a forced roster by its remedy, and then shrinks past a dead member', async () => {
    await run('upstart fleet new shop --local 3')
    await run('upstart roster --group shop --members shop-1')
    await run('upstart init hall --replicated --service Seats')
    await run('upstart deploy hall/v1')
    await run('upstart call Seats put A1 ann --at 1')
    await run('upstart roster --group shop --force')
    const status = await awaitStatus('the problem is reported', (one) => findProblem(one) !== undefined)
    const { text } = await shell('upstart doctor', reader.directory, reader.environment)
    assert.match(text, /Seats serves no calls/)
    for (const { command } of findProblem(status)!.remedy![0]!.steps) await run(formatCommand(command!))
    await assertKept()
    const grown = await readStatus()
    assert.deepEqual([grown.rosters[0]!.members.length, findProblem(grown)], [3, undefined])

    await awaitStatus('all members vote', ({ peers }) =>
      peers.every((one) => one.voting?.['Seats']?.state === 'voting')
    )
    const { pid } = JSON.parse(await readFile(join(reader.directory, '.upstart/shop-1.process'), 'utf8'))
    process.kill(pid, 'SIGKILL')
    await run('upstart roster --group shop --members shop-3')
    await assertKept()
  })
})
