/** Tests the commands that run in the environment of an application's version (SPEC Y37). */

import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { Readable } from 'node:stream'
import { isEnding, nameOf } from '../../../../node/base/os/processes.ts'
import { type CommandPlan, forwardStream, type StreamSetting } from '../../../../node/peer/process-protocol/command.ts'
import { ROOT_MARK } from '../../../../node/peer/process-protocol/root-mark.ts'
import { lastLines, withoutSecrets } from '../../../../node/peer/processes/output-log.ts'
import { ProcessHost } from '../../../../node/peer/processes/process-host.ts'
import { trySandbox } from '../../../../node/peer/processes/sandbox.ts'
import { until } from '../../../harness/fleet.ts'
import { Place } from './fixture.ts'

const { bwrap } = await trySandbox()

for (const sandbox of ['bwrap', 'none'] as const)
  describe(`a command of an application, with --sandbox ${sandbox}`, function () {
    this.timeout(120_000)
    const place = new Place()
    const at = (path: string): string => join(place.directory, path)
    const secrets = at('secrets.env')
    const host = new ProcessHost({ directory: at('host'), sandbox, allowed: [secrets], outputDirectory: at('logs') })

    before(function () {
      if (sandbox === 'bwrap' && bwrap === null) return this.skip() // lacks: bubblewrap
      for (const path of ['bundle', 'state/files/object']) mkdirSync(at(path), { recursive: true })
      const code = { application: { variables: { MODE: 'live' } }, environment: { file: secrets, names: ['TOKEN'] } }
      const holder = `static [Symbol.for('upstart-peer.application-code')] = ${JSON.stringify(code)}`
      writeFileSync(at('bundle/object.mjs'), `${ROOT_MARK}export default class { ${holder} }`)
      writeFileSync(secrets, 'TOKEN=hush\n')
    })
    after(async () => {
      await host.close()
      place.remove()
    })

    const planOf = (...words: string[]): CommandPlan => ({
      ...{ role: 'task', title: 'task', object: 'Desk', peer: 'peer', group: null, version: 7, words },
      ...{ module: at('bundle/object.mjs'), attemptDirectory: at('state'), needs: { files: [secrets] } }
    })

    async function attach(script: string, setting: StreamSetting = { isMerged: false }, isRead = true) {
      const chunks = { stdout: [] as Uint8Array[], stderr: [] as Uint8Array[] }
      const command = await host.attachCommand(planOf('sh', '-c', script), () => undefined, {
        ...setting,
        output: async (name, bytes) => chunks[name].push(Buffer.from(bytes)) > 0 && isRead
      })
      const bytes = (name: keyof typeof chunks = 'stdout'): Buffer => Buffer.concat(chunks[name])
      const untilPrinted = (text: string) => until(`it prints ${text}`, () => bytes().includes(text), 60_000)
      return { command, bytes, untilPrinted }
    }

    it('Y37: it has the variables, the secrets and the directory of its version, and its output goes to the log', async () => {
      const lines: string[] = []
      const script = 'echo $MODE $TOKEN $UPSTART_VERSION $PWD; echo $TOKEN broke >&2; exit 3'
      const command = await host.startCommand(planOf('sh', '-c', script), (line) => lines.push(line))
      const { code, reason } = await command.ended
      const directory = sandbox === 'bwrap' ? '/application/files/object' : at('state/files/object')
      assert.deepEqual([code, reason], [3, 'sh exited with code 3: [secret TOKEN] broke'])
      assert.ok(lines.includes(`live [secret TOKEN] 7 ${directory}`), lines.join('\n'))
    })

    it('Y46: its log file and its attached caller get a secret as it was printed', async () => {
      await (await host.startCommand(planOf('sh', '-c', 'echo stored $TOKEN'), () => undefined)).ended
      const find = async () =>
        (await lastLines(at('logs'), 'Desk', { last: 99 })).find(({ text }) => text === 'stored hush')
      await until('the line is stored', async () => (await find()) !== undefined, 60_000)
      assert.equal(withoutSecrets((await find())!).text, 'stored [secret TOKEN]')
      await (await attach('echo $TOKEN')).untilPrinted('hush')
    })

    it('Y37: a stop reports whether the command had to be killed', async () => {
      const stop = async (trap: string, graceMs: number) => {
        const lines: string[] = []
        const script = `trap '${trap}' TERM; echo ready; while :; do sleep 0.1; done`
        const command = await host.startCommand(planOf('sh', '-c', script), (line) => lines.push(line))
        await until('it is ready', () => lines.includes('ready'), 60_000)
        return await command.stop(graceMs)
      }
      assert.deepEqual([await stop('exit', 60_000), await stop('', 100)], [{ isKilled: false }, { isKilled: true }])
    })

    it('Y45: two tasks differ in their host name or their process id, and a new name resolves', async () => {
      const lookUp = sandbox === 'bwrap' ? 'getent hosts $(uname -n)' : 'true'
      const script = `echo $(uname -n) $$; cat; ${lookUp} >&2`
      const tasks = [await attach(script), await attach(script)]
      for (const { command } of tasks) command.endInput()
      for (const { command } of tasks) assert.equal((await command.ended).code, 0)
      assert.notEqual(`${tasks[0]!.bytes()}`, `${tasks[1]!.bytes()}`)
    })

    if (sandbox === 'bwrap')
      it('Y45: a host that may not name its sandboxes still runs the command, and says so', async () => {
        const path = process.env['PATH']
        mkdirSync(at('bin'))
        writeFileSync(at('bin/bwrap'), `#!/bin/sh\ncase "$*" in *--hostname*) exit 1; esac\nexec ${bwrap} "$@"\n`, {
          mode: 0o755
        })
        process.env['PATH'] = `${at('bin')}:${path}`
        try {
          const { command } = await attach('test -d /application')
          assert.deepEqual([(await command.ended).code, host.lacksHostNames], [0, true])
        } finally {
          process.env['PATH'] = path
        }
      })

    it('a missing program is refused', async () => {
      const attachment = { isMerged: false, output: async () => true }
      const starting = host.attachCommand(planOf('no-such-program'), () => undefined, attachment)
      await assert.rejects(starting, { name: 'NotRunnable', message: /no-such-program, which is missing/ })
    })

    it('its pipes carry every byte, and can be opened by their paths', async () => {
      const { command, bytes } = await attach('cat /dev/stdin > /dev/stdout; echo end > /dev/stderr')
      const chunks = Array.from({ length: 64 }, () => randomBytes(65_536))
      await forwardStream(Readable.from(chunks), (chunk) => command.write(chunk))
      command.endInput()
      assert.equal((await command.ended).code, 0)
      assert.ok(bytes().equals(Buffer.concat(chunks)))
      assert.equal(String(bytes('stderr')), 'end\n')
    })

    it('it gets SIGPIPE if nobody reads its output', async () => {
      const { command } = await attach('exec yes', { isMerged: true }, false)
      assert.equal((await command.ended).signal, 'SIGPIPE')
    })

    it('its terminal has a size, sends signals, and loses no output at the exit', async () => {
      const script = `trap 'stty size' WINCH; trap 'seq 20000; exit 9' INT; stty size </dev/tty; while :; do sleep 0.1; done`
      const { command, bytes, untilPrinted } = await attach(script, {
        isMerged: true,
        terminal: { rows: 30, columns: 100 }
      })
      await untilPrinted('30 100\r\n')
      command.resize({ rows: 40, columns: 90 })
      await untilPrinted('40 90\r\n')
      await command.write(Buffer.from('\x03'))
      assert.equal((await command.ended).code, 9)
      assert.ok(String(bytes()).endsWith('19999\r\n20000\r\n'))
    })

    it('Y37: no process outlives it, not even one in another session', async () => {
      const { command, untilPrinted } = await attach('(setsid sleep 600 &); echo ready; read _')
      await untilPrinted('ready')
      const findSleep = async () => (await command.pids()).find((pid) => nameOf(pid) === 'sleep')
      await until('the daemon runs', async () => (await findSleep()) !== undefined, 60_000)
      const pid = (await findSleep())!
      await command.write(Buffer.from('\n'))
      assert.equal((await command.ended).code, 0)
      assert.ok(isEnding(pid))
    })
  })
