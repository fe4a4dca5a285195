/** Runs the real `maintain` with real signals and terminals. The test plays the peer, which grants every request. */
import assert from 'node:assert/strict'
import { spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, mkdtempSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { isEnding } from '../../../../node/base/os/processes.ts'
import { maintain as runMaintain } from '../../../../node/cli/on-host/maintain.ts'
import { createDatabase, TURN_FILES } from '../../../../node/peer/store/data-directory.ts'
import { readRequest } from '../../../../node/platform/hosts/turn-files.ts'
import { quoteWords } from '../../../../src/shell-words.ts'
import { until } from '../../../harness/fleet.ts'

const MAINTAIN = [
  process.execPath,
  join(import.meta.dirname, '../../../../node/bin/upstart.js'),
  'maintain',
  '--data',
  '.'
]
/** Works until its file is removed, for at most two minutes. */
const STEP = 'echo $$ > $1.new; mv $1.new $1; for n in $(seq 240); do test -e $1 || exit 0; sleep 0.5; done'
const SCHEDULE = 'mkdir -p /run/systemd/shutdown; echo MODE=reboot > /run/systemd/shutdown/scheduled'

describe('the end of the work of maintain (SPEC X24)', function () {
  this.timeout(120_000)
  let data: string
  let peer: NodeJS.Timeout
  let hasLostPermit: true | undefined
  beforeEach(() => {
    hasLostPermit = undefined
    data = mkdtempSync(join(tmpdir(), 'upstart-maintain-'))
    createDatabase(data)
    writeFileSync(join(data, 'step.sh'), STEP)
    peer = setInterval(() => {
      const id = readRequest(data)?.id
      const report = { seen: id, held: id && { id, basis: 'permit' }, hasLostPermit }
      writeFileSync(join(data, 'report'), JSON.stringify(report))
      renameSync(join(data, 'report'), join(data, TURN_FILES.report))
    }, 100)
  })
  afterEach(() => {
    clearInterval(peer)
    rmSync(data, { recursive: true })
  })

  function start(...[program, ...args]: string[]) {
    const child = spawn(program!, args, { cwd: data, detached: true })
    let output = ''
    for (const stream of [child.stdout, child.stderr]) stream.on('data', (chunk) => (output += chunk))
    const says = (text: string) =>
      until(
        text,
        () => output.includes(text),
        60_000,
        () => output
      )
    return { child, says, code: once(child, 'exit').then(([code]) => code) }
  }
  const maintain = (script: string, ...flags: string[]): string[] => [...MAINTAIN, ...flags, '--', 'sh', '-c', script]
  const purpose = (): string | undefined => readRequest(data)?.purpose
  async function awaitStep(name: string): Promise<number> {
    await until(name, () => existsSync(join(data, name)), 60_000)
    return Number(readFileSync(join(data, name), 'utf8'))
  }

  it('C66: a turn whose condition no longer holds when it is granted is given back, and nothing runs', async () => {
    const runIf = async (holds: boolean) => {
      const condition = { isMet: async () => holds, everyMs: 60_000 }
      const terminal = { out: () => undefined, error: () => undefined }
      const { json } = await runMaintain(
        ['touch', join(data, 'ran')],
        { data, for: 60_000, wait: false, condition },
        terminal
      )
      return [json['ran'], existsSync(join(data, 'ran')), purpose()]
    }
    assert.deepEqual(await runIf(false), [false, false, undefined])
    assert.deepEqual(await runIf(true), [true, true, undefined])
  })

  const steps = {
    'a child': 'sh step.sh work; true',
    'an orphan without the environment': '(env -i sh step.sh work &); read line',
    'an orphan in another process group': '(timeout 120 sh step.sh work &); read line'
  }
  for (const [kind, script] of Object.entries(steps))
    it(`X24: after SIGTERM, the turn waits for ${kind}, but not for a daemon`, async () => {
      const run = start(...maintain(`setsid sh step.sh daemon & ${script}`))
      const daemon = await awaitStep('daemon')
      const work = await awaitStep('work')
      run.child.kill('SIGTERM')
      await run.says(`${work} (sh)`)
      assert.equal(purpose(), 'maintenance')
      rmSync(join(data, 'work'))
      assert.deepEqual([await run.code, purpose(), isEnding(work), isEnding(daemon)], [143, undefined, true, false])
    })

  it('P10: after the permit is lost, the command finishes, no further one starts in its turn, and maintain fails', async () => {
    const nested = quoteWords([...MAINTAIN, '--for', '1s', '--', 'touch'])
    const run = start(...maintain(`${nested} before; sh step.sh work; ${nested} after; touch finished`))
    await awaitStep('work')
    hasLostPermit = true
    await run.says('warning: this host has lost')
    rmSync(join(data, 'work'))
    await run.says('the command ran, but this host lost its permit')
    const made = ['before', 'after', 'finished'].filter((name) => existsSync(join(data, name)))
    assert.deepEqual([await run.code, made, purpose()], [1, ['before', 'finished'], undefined])
  })

  it('P10: a command does not begin under a permit that is already lost', async () => {
    hasLostPermit = true
    const code = await start(...maintain('touch ran')).code
    assert.deepEqual([code, existsSync(join(data, 'ran')), purpose()], [1, false, undefined])
  })

  it('X24: without a signal, a background process does not hold the turn', async () => {
    assert.equal(await start(...maintain('sh step.sh daemon &')).code, 0)
    assert.deepEqual([purpose(), isEnding(await awaitStep('daemon'))], [undefined, false])
  })

  it('X24: the turn outlasts the time limit if a killed command has left work running, until --end', async () => {
    const run = start(...maintain('sh step.sh work & kill -KILL $$', '--for', '5s'))
    await run.says('upstart maintain --end')
    assert.deepEqual([await run.code, purpose()], [137, 'maintenance'])
    assert.deepEqual([await start(...MAINTAIN, '--end').code, purpose()], [0, undefined])
  })

  it('X24: a Ctrl-C that arrives after the exit of the command does not count as a second one', async () => {
    const late = '(while kill -0 $$ 2>/dev/null; do :; done; kill -INT $PPID) &'
    const run = start(...maintain(`sh step.sh work & ${late} exit 130`))
    await run.says(`${await awaitStep('work')} (sh)`)
    rmSync(join(data, 'work'))
    assert.deepEqual([await run.code, purpose()], [130, undefined])
  })

  it('X24: the command reads /dev/tty and gets Ctrl-C, and the rest of a pipeline does not hold the turn', async function () {
    if (spawnSync('script', ['-qec', 'true', '/dev/null']).status !== 0) this.skip() // lacks: script
    const command = maintain('sh step.sh work & read word < /dev/tty; echo "got $word"; read word')
    const line = `trap : INT; ${quoteWords(command)} | (trap '' INT; read first; echo "$first"; cat; true)`
    const run = start('env', 'SHELL=/bin/sh', 'script', '-qec', line, '/dev/null')
    const work = await awaitStep('work')
    run.child.stdin.write('yes\n')
    await run.says('got yes')
    run.child.stdin.write('\x03')
    await run.says(`${work} (sh)`)
    assert.equal(purpose(), 'maintenance')
    rmSync(join(data, 'work'))
    await run.says('exit code 130; the turn of this host is over')
    await run.code
  })

  describe('with a private /run', () => {
    const MOUNT = 'set -e; mount -t tmpfs none /run'
    before(function () {
      if (spawnSync('unshare', ['--mount', 'sh', '-c', MOUNT]).status !== 0) this.skip() // lacks: namespaces
      if (existsSync('/run/systemd/container')) this.skip() // lacks: a boot identity that does not depend on /run
    })
    const startApart = (setup: string, words: string[]) =>
      start('unshare', '--mount', 'sh', '-c', `${MOUNT}; ${setup}; exec "$@"`, 'sh', ...words)

    for (const code of [0, 3])
      it(`X24: a command that schedules a reboot and exits with ${code} keeps the turn, until --end`, async () => {
        const run = startApart('true', maintain(`${SCHEDULE}; exit ${code}`))
        await run.says('upstart maintain --end')
        assert.deepEqual([await run.code, purpose()], [code, 'reboot'])
        assert.deepEqual([await start(...MAINTAIN, '--end').code, purpose()], [0, undefined])
      })

    it('X24: a reboot that was scheduled before the command is only reported', async () => {
      const run = startApart(SCHEDULE, maintain('true'))
      await run.says('holds no permit for it')
      assert.deepEqual([await run.code, purpose()], [0, undefined])
    })
  })
})
