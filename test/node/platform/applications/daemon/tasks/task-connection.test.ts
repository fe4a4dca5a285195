import assert from 'node:assert/strict'
import type { Socket } from 'node:net'
import { duplexPair } from 'node:stream'
import type { AttachedCommand } from '../../../../../../node/peer/process-protocol/command.ts'
import { RunningTask } from '../../../../../../node/platform/applications/daemon/tasks/running-task.ts'
import type { StateUsers } from '../../../../../../node/platform/applications/daemon/tasks/state-users.ts'
import { TaskConnection } from '../../../../../../node/platform/applications/daemon/tasks/task-connection.ts'
import { openChannel } from '../../../../../../node/platform/applications/daemon/tasks/task-protocol.ts'
import type { TaskCaller } from '../../../../../../node/platform/applications/daemon/tasks/tasks.ts'

const FACTS = { number: 1, object: 'Desk', version: 1, attempt: 1, program: 'sh', since: 0 }

/** Runs a task that prints before `finishStart` reports its start. Returns what the caller receives, in order. */
async function runEagerTask(finishStart: () => void): Promise<string[]> {
  let written: Promise<boolean> | undefined
  const launch = async ({ output }: TaskCaller) => {
    written = output('stdout', Buffer.from('ready'))
    finishStart()
    return { ended: written.then(() => ({ code: 0, signal: null })) } as AttachedCommand
  }
  const start = async (_: unknown, caller: TaskCaller) => new RunningTask({ ...FACTS, start: () => launch(caller) })
  const [peerEnd, callerEnd] = duplexPair()
  new TaskConnection(peerEnd as Socket, { tasks: { start } } as unknown as StateUsers)

  const received: string[] = []
  const channel = openChannel(callerEnd, {
    started: () => void received.push('started'),
    output: ([, bytes]: unknown[]) => received.push(Buffer.from(bytes as Uint8Array).toString()) > 0
  })
  const ending = await channel.request('run', { words: ['sh'], isMerged: false }).then(
    () => 'ended',
    (error: Error) => error.message
  )
  assert.equal(await written, true)
  return [...received, ending]
}

describe('the connection of a task', () => {
  it('Y40: reports the start before the first output, even if that output comes first', async () => {
    assert.deepEqual(await runEagerTask(() => undefined), ['started', 'ready', 'ended'])
  })

  it('Y40: passes on the output of a task whose start fails, and reports no start', async () => {
    const fail = () => assert.fail('the sandbox has exited')
    assert.deepEqual(await runEagerTask(fail), ['ready', 'the sandbox has exited'])
  })
})
