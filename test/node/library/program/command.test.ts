/** The runner of users' commands (SPEC L20, X2, Y3). */
import assert from 'node:assert/strict'
import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { isEnding } from '../../../../node/base/os/processes.ts'
import { Command } from '../../../../node/library/program/command.ts'
import { PATH } from '../../../../node/library/program/process.ts'
import { Place, until } from '../../peer/processes/fixture.ts'

/** Longer than any test. */
const NEVER_MS = 600_000

describe("a user's command", () => {
  let place: Place
  let lines: string[]
  beforeEach(() => {
    place = new Place()
    lines = []
  })
  afterEach(() => place.remove())

  const initOf = (command: string | string[]) => ({
    words: typeof command === 'string' ? ['/bin/sh', '-c', command] : command,
    cwd: place.directory,
    env: { PATH },
    said: (line: string, stream: string) => void lines.push(`${stream} ${line}`)
  })
  const run = (command: string | string[], timeoutMs = NEVER_MS) => Command.run({ ...initOf(command), timeoutMs })
  const script = (name: string, text: string) => writeFileSync(join(place.directory, name), text, { mode: 0o755 })

  for (const [text, cause] of [
    ['#!/bin/sh\nexit 0', 'own'],
    ['#!/bin/sh\nexit 3', 'own'],
    ['#!/bin/sh\nkill -USR1 $$', 'own'],
    ['#!/bin/sh\nkill -KILL $$', 'killed'],
    ['#!/bin/sh\nkill -TERM $$', 'killed'],
    ['#!/no/such/interpreter\n', 'unrunnable']
  ] as const)
    it(`L20 ${JSON.stringify(text)} has the cause "${cause}", both directly and below a shell`, async () => {
      script('one', text)
      assert.deepEqual([(await run(['./one'])).cause, (await run('./one; exit $?')).cause], [cause, cause])
    })

  it('X2 a command that exceeds its time limit is killed with its pipeline', async () => {
    assert.equal((await run('sleep 600 | sleep 600', 50)).cause, 'timeout')
  })

  it('X2 a failed start names the line ends of the script', async () => {
    script('one', '#!/bin/sh\r\ntrue\r\n')
    assert.match((await run(['./one'])).how, /CRLF/)
  })

  it('a command can open /dev/stdout and /dev/stderr', async () => {
    const { code } = await run('echo one > /dev/stdout && echo two >> /dev/stderr && echo three > /dev/stderr')
    assert.deepEqual([code, lines.sort()], [0, ['stderr three', 'stderr two', 'stdout one']])
  })

  describe('on Linux', () => {
    before(function () {
      if (process.platform !== 'linux') this.skip() // lacks: proc, by which the processes are found
    })

    /** Starts a command and waits for its first line, which is the id of a child. */
    async function start(line: string): Promise<[Command, number]> {
      const command = await Command.start(initOf(line))
      await until('the child runs', () => lines.length > 0)
      return [command, Number(lines[0]!.split(' ')[1])]
    }
    const serve = (traps: string) => script('server', `#!/bin/sh\n${traps}\necho $$\nwhile :; do sleep 0.02; done\n`)
    const journal = () => readFileSync(join(place.directory, 'journal'), 'utf8')

    it('a pipe that a detached process still holds is not given to the next command', async () => {
      await run(`setsid sh -c 'touch detached; until test -e go; do sleep 0.02; done; echo late; touch done' &
        until test -e detached; do sleep 0.02; done`)
      const next: string[] = []
      const line = 'touch go; until test -e done; do sleep 0.02; done; echo own'
      await Command.run({ ...initOf(line), timeoutMs: NEVER_MS, said: (one) => next.push(one) })
      assert.deepEqual(next, ['own'])
    })

    it('X2 the child of a start script gets the signal and its time', async () => {
      serve(`trap 'sleep 0.2 && echo saved > journal; exit' TERM`)
      const [command] = await start('./server; true')
      const { exit, killed } = await command.stop('SIGTERM', NEVER_MS)
      assert.deepEqual([exit.cause, killed, journal()], ['stopped', [], 'saved\n'])
    })

    it('X2 a server keeps the reader of its output until it has stopped', async () => {
      serve(`trap 'sleep 0.2; echo saving; echo saved > journal; exit' TERM`)
      const [command] = await start('./server 2>&1 | tee log')
      assert.deepEqual([(await command.stop('SIGTERM', NEVER_MS)).killed, journal()], [[], 'saved\n'])
    })

    it('X2 a main process that stops its own children is not disturbed', async () => {
      serve(`trap 'echo disturbed >> journal' TERM; trap 'echo asked >> journal; exit' USR1`)
      const [command] = await start(`trap 'sleep 0.2; kill -USR1 $!; wait; exit' TERM; ./server & wait`)
      await command.stop('SIGTERM', NEVER_MS)
      assert.equal(journal(), 'asked\n')
    })

    it('X2 a background job, which ignores SIGINT, gets SIGTERM instead', async () => {
      serve(`trap 'touch journal; exit' TERM`)
      const [command] = await start(`trap exit INT; ./server & wait`)
      assert.deepEqual((await command.stop('SIGINT', NEVER_MS)).killed, [])
      assert.ok(existsSync(join(place.directory, 'journal')))
    })

    it('X2 a process that is left behind and does not stop in time is killed and named', async () => {
      serve(`trap '' TERM`)
      const [command, child] = await start('./server; true')
      assert.ok((await command.stop('SIGTERM', 300)).killed.includes('server'))
      await until('the child is gone', () => isEnding(child))
    })
  })
})
