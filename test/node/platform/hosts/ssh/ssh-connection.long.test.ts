/** Runs commands as processes against a real sshd on loopback, and counts the logins in its log. */
import assert from 'node:assert/strict'
import { type ChildProcess, execFileSync, spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { text } from 'node:stream/consumers'
import { until } from '../../../../harness/fleet.ts'
import { freePort } from '../../../../harness/free-port.ts'

const SSHD = '/usr/sbin/sshd'
const MODULE = new URL('../../../../../node/platform/hosts/ssh/ssh.ts', import.meta.url)
const COMMAND_MS = 100_000
const STEPS = `await Promise.all([1, 2, 3].map(() => new Ssh('web').run('waiting', 'true')))
for (let at = 0; at < 4; at++) await new Ssh('web', true).run('waiting', 'true')
await ssh.stream('reading', 'true').ended
await ssh.connect('talking', 'true').ended`
/** Prints the ID of the process of sshd that serves the connection. */
const SERVER = 'echo $SERVER_PID'

describe('the ssh connection of a command', function () {
  this.timeout(120_000)
  let directory: string
  let sshd: ChildProcess | undefined
  let port: number
  const at = (path: string): string => join(directory, path)
  const countInLog = (words: string): number => readFileSync(at('log'), 'utf8').split(words).length - 1
  const control = (command: string) => spawnSync(at('bin/ssh'), ['-o', 'ControlMaster=no', '-O', command, 'web']).status

  function configure(...settings: string[]): void {
    const common = ['HostName 127.0.0.1', `Port ${port}`, `IdentityFile ${at('key')}`, 'IdentityAgent none']
    const trust = [`UserKnownHostsFile ${at('known')}`, 'StrictHostKeyChecking accept-new', 'LogLevel ERROR']
    const lines = [...common, ...trust, 'KexAlgorithms curve25519-sha256', 'Host web', ...settings]
    writeFileSync(at('config'), lines.join('\n'))
  }

  function start(code: string, temporary = at('tmp')) {
    const program = `const { Ssh } = await import('${MODULE}'); const ssh = new Ssh('web'); ${code}`
    const env = { ...process.env, PATH: `${at('bin')}:${process.env['PATH']}`, TMPDIR: temporary }
    const args = ['--input-type=module', '--eval', program]
    return spawn(process.execPath, args, {
      env,
      detached: true,
      stdio: ['pipe', 'pipe', 'inherit'],
      timeout: COMMAND_MS
    })
  }

  async function run(code: string, temporary?: string): Promise<{ logins: number; output: string }> {
    const before = countInLog('Accepted publickey')
    const command = start(code, temporary)
    const [output, [exitCode]] = await Promise.all([text(command.stdout), once(command, 'exit')])
    assert.equal(exitCode, 0)
    return { logins: countInLog('Accepted publickey') - before, output }
  }

  function awaitExit(pid: number): Promise<void> {
    assert.ok(pid > 1)
    return until('the connection has closed', () => !existsSync(`/proc/${pid}`))
  }

  before(async function () {
    // As root, sshd needs the directory that its unit creates.
    const canRun = existsSync(SSHD) && (process.getuid!() !== 0 || existsSync('/run/sshd'))
    if (!canRun) return this.skip() // lacks: sshd
    // The paths of the sockets must be short.
    directory = mkdtempSync('/tmp/upstart-sshd-')
    port = await freePort()
    for (const name of ['bin', 'tmp']) mkdirSync(at(name))
    execFileSync('ssh-keygen', ['-q', '-t', 'ed25519', '-N', '', '-f', at('key')])
    const programs = { ssh: `exec /usr/bin/ssh -F ${at('config')} "$@"`, sudo: 'shift; exec "$@"' }
    for (const [name, script] of Object.entries(programs))
      writeFileSync(at(`bin/${name}`), `#!/bin/sh\n${script}\n`, { mode: 0o755 })
    const path = [at('bin'), dirname(process.execPath), '/usr/bin', '/bin'].join(':')
    const settings = [
      `ListenAddress 127.0.0.1:${port}`,
      `HostKey ${at('key')}`,
      `AuthorizedKeysFile ${at('key.pub')}`,
      'AuthenticationMethods publickey',
      'StrictModes no',
      'PidFile none',
      `ForceCommand SERVER_PID=$PPID PATH=${path} sh -c "$SSH_ORIGINAL_COMMAND"`
    ]
    writeFileSync(at('sshd_config'), settings.join('\n'))
    writeFileSync(at('log'), '')
    sshd = spawn(SSHD, ['-D', '-f', at('sshd_config'), '-E', at('log')], { stdio: 'ignore' })
    await until('sshd listens', () => countInLog('Server listening') > 0)
  })
  beforeEach(() => configure())
  afterEach(() => control('exit'))
  after(async () => {
    if (sshd === undefined) return
    sshd.kill()
    await once(sshd, 'exit')
    rmSync(directory, { recursive: true })
  })

  it('C64: all steps share one connection, which ends with the command', async () => {
    const { logins, output } = await run(`${STEPS}; console.log(await ssh.run('asking', '${SERVER}'))`)
    assert.deepEqual([logins, readdirSync(at('tmp'))], [1, []])
    await awaitExit(Number(output))
  })

  for (const signal of ['SIGINT', 'SIGKILL'] as const)
    it(`C64: neither the master nor its socket outlives ${signal}`, async () => {
      const command = start(`console.log(await ssh.run('asking', '${SERVER}')); process.stdin.resume()`)
      const [server] = await once(command.stdout, 'data')
      assert.equal(readdirSync(at('tmp')).length, 1)
      process.kill(-command.pid!, signal)
      await awaitExit(Number(server))
      await until('the socket is removed', () => readdirSync(at('tmp')).length === 0)
    })

  it('C64: a connection that breaks is reported, and the next step opens another', async () => {
    const cut = `console.log(await ssh.run('rebooting', 'kill -9 $SERVER_PID').catch((error) => error.problem))`
    const { logins, output } = await run(`${cut}; ${STEPS}`)
    assert.deepEqual([logins, output], [2, 'web cannot be reached: the connection was lost\n'])
  })

  it('C64: a host key that has changed is named as the cause, and stays untrusted', async () => {
    execFileSync('ssh-keygen', ['-q', '-t', 'ed25519', '-N', '', '-f', at('old-key')])
    writeFileSync(at('known'), `[127.0.0.1]:${port} ${readFileSync(at('old-key.pub'), 'utf8')}`)
    const { logins, output } = await run(`console.log(await ssh.run('asking', 'true').catch((error) => error.problem))`)
    rmSync(at('known'))
    assert.deepEqual([logins, output], [0, 'web cannot be reached, because its host key has changed\n'])
  })

  it('C64: a connection that has broken between two steps fails neither', async () => {
    const cut = `process.kill(Number(await ssh.run('asking', '${SERVER}')), 'SIGKILL')`
    const gone = `while (process.getBuiltinModule('fs').globSync('${at('tmp')}/*/*').length > 0) await ssh.resolveHost()`
    assert.equal((await run(`${cut}; ${gone}; await ssh.run('waiting', 'true'); ${STEPS}`)).logins, 2)
  })

  it('C64: a temporary directory that cannot hold a socket is avoided', async () => {
    for (const name of ['x'.repeat(100), '100% full']) {
      mkdirSync(at(name))
      assert.equal((await run(STEPS, at(name))).logins, 1)
    }
  })

  it('C64: a stream that is stopped ends at once, although its script is silent', async () => {
    const script = `echo; while [ ! -e ${at('end')} ] && [ -d ${directory} ]; do sleep 0.1; done`
    const stop = `const source = ssh.stream('following', '${script}'); source.output.once('data', source.stop)`
    const end = `await source.ended.catch(() => ssh.run('ending', 'touch ${at('end')}'))`
    assert.deepEqual([(await run(`${stop}; ${end}`)).logins, existsSync(at('end'))], [1, true])
  })

  it("Y40: a dialogue through a jump host survives the terminal's interrupt", async () => {
    configure('ProxyJump bastion')
    const talk = `const { stream } = ssh.connect('echoing', 'for _ in 1 2; do read -r line; echo $line; done'); stream.pipe(process.stdout); stream.write('first\\n')`
    const command = start(`${talk}; process.on('SIGINT', () => stream.write('second\\n'))`)
    await once(command.stdout, 'readable')
    process.kill(-command.pid!, 'SIGINT')
    assert.match(await text(command.stdout), /^first\nsecond\n/)
  })

  it('C64: a jump host gets one connection too', async () => {
    configure('ProxyJump bastion')
    assert.equal((await run(STEPS)).logins, 2)
  })

  it("C64: the user's persistent master is started, used by the next command, and left running", async () => {
    configure('ControlMaster auto', `ControlPath ${at('own')}`, 'ControlPersist 2m')
    assert.deepEqual([(await run(STEPS)).logins, (await run(STEPS)).logins, control('check')], [1, 0, 0])
  })

  it("C64: a master that does not persist is used only while the user's own session runs", async () => {
    configure('ControlMaster yes', `ControlPath ${at('own')}`)
    assert.deepEqual([(await run(STEPS)).logins, existsSync(at('own'))], [1, false])
    const before = countInLog('Accepted publickey')
    execFileSync(at('bin/ssh'), ['-f', '-N', 'web'], { stdio: 'ignore' })
    await until('sshd has logged that session', () => countInLog('Accepted publickey') > before)
    assert.deepEqual([(await run(STEPS)).logins, control('check')], [0, 0])
  })
})
