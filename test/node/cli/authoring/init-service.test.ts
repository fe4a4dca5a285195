/** Tests that `init` generates version 1 from an existing service. */

import assert from 'node:assert/strict'
import { type ChildProcess, spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { existsSync } from 'node:fs'
import {
  chmod,
  mkdir,
  mkdtemp,
  readdir,
  readFile,
  readlink,
  realpath,
  rm,
  stat,
  symlink,
  writeFile
} from 'node:fs/promises'
import { type AddressInfo, createServer } from 'node:net'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { RELEASE } from '../../../../node/base/startup/package.ts'
import { run } from '../../../../node/cli/command-line.ts'
import { until } from '../../peer/processes/fixture.ts'
import { type Ended, inProcess } from '../in-process.ts'

const SERVER = `
require('node:http').createServer((request, response) => {
  require('node:fs').writeFileSync('last.json', '{}')
  response.end()
}).listen(Number(process.argv[2] ?? 8123))
`

/** Linux fills in the command line a moment after node has reported the start. */
const untilStarted = ({ pid }: ChildProcess) =>
  until('it has its command line', async () => (await readFile(`/proc/${pid}/cmdline`, 'utf8')).includes('server.js'))

describe('upstart init of an existing service', function () {
  this.timeout(60_000)
  let directory: string
  const write = async (path: string, text = ''): Promise<void> => {
    await mkdir(dirname(join(directory, path)), { recursive: true })
    await writeFile(join(directory, path), text)
  }
  const upstart = (...args: string[]): Promise<Ended> => inProcess(directory, args, 'upstart')
  const init = async (...args: string[]): Promise<any> => {
    const { code, out } = await upstart('init', 'up', ...args, '--json')
    assert.equal(code, 0, out)
    return JSON.parse(out)
  }
  const commandIn = async (): Promise<string> =>
    /command: (\[.*\])/.exec(await readFile(join(directory, 'up/v1/upgrade.ts'), 'utf8'))![1]!

  beforeEach(async () => {
    directory = await realpath(await mkdtemp(join(tmpdir(), 'upstart-service-')))
    await write('my-notes/server.js', SERVER)
    await write('my-notes/package.json', '{ "scripts": { "start": "node server.js" } }')
    await write('my-notes/data/one.json')
    await write('my-notes/lib/a b.js')
    await write('my-notes/.git/HEAD')
    await write('my-notes/.env', 'PASSWORD="hunter 2" # of the database\nMAIL_FROM=notes@example.com\n')
    await upstart('keygen', 'me')
    await upstart('root', 'new', '--open', '--root', 'me.pub', '--sign', 'me')
  })
  afterEach(async () => await rm(directory, { recursive: true }))

  it('copies the files and the command, but not the data or private keys', async () => {
    await upstart('keygen', 'my-notes/me')
    const { classes, notes, data, next } = await init(
      ...['--code', 'my-notes', '--command', 'npm start', '--port', '8123', '--writes', 'data', '--each-host']
    )
    assert.deepEqual(classes, ['MyNotes'])
    const files = await readdir(join(directory, 'up/v1/service'), { recursive: true })
    const expected = ['data', 'lib', 'lib/a b.js', 'me.pub', 'package.json', 'server.js']
    assert.deepEqual(files.sort(), expected)
    assert.match(notes[0], /^left out .*: \.env \(an environment file\), me \(a private key\)\. .*--include FILE/)
    assert.equal(await commandIn(), "['node', 'server.js']")
    assert.deepEqual(data, [{ path: join(directory, 'my-notes/data'), name: 'data' }])
    assert.match(
      next.at(-1),
      /^upstart adopt MyNotes --data PEER --from \S+\/my-notes\/data=data --port 8123 --each-host /
    )
    const packed = await upstart('pack', 'up/v1', '--root', 'root.json', '--sign', 'me', '-o', 'v1.upgrade')
    assert.equal(packed.code, 0, packed.error)

    const following = await upstart('init', 'up', '--parent', 'v1.upgrade', '--json')
    assert.equal(following.code, 0, following.out)
    assert.ok(existsSync(join(directory, 'up/v2/service/lib/a b.js')))
    const again = await upstart('pack', 'up/v2', '--root', 'root.json', '--parent', 'v1.upgrade')
    assert.equal(again.code, 0, again.error)
  })

  it('prints one next step for a service that does not run yet, and the adoption for one that does', async () => {
    await upstart('fleet', 'new', 'shop')
    const server = createServer().listen(0, '127.0.0.1')
    await once(server, 'listening')
    const { port } = server.address() as AddressInfo
    const options = `--code my-notes --port ${port} --writes data --each-host --include .env`.split(' ')
    const advice = async (name: string) =>
      (await upstart('init', name, ...options, '--command', 'node server.js')).out.match(/^(next|then): \S+ \S+/gm)
    const adoption = await advice('running').finally(() => server.close())
    assert.deepEqual(adoption, ['next: upstart-peer --data', 'then: upstart deploy', 'then: upstart adopt'])
    assert.deepEqual(await advice('new'), ['next: upstart deploy'])
  })

  it('reports a private key in a package, and pack refuses it unless the author includes it', async () => {
    const key = `-----BEGIN PRIVATE KEY-----\\n${'MC4CAQAwBQYDK2VwBCIEIHKj'.repeat(3)}`
    await write('my-notes/node_modules/ssh/index.js', `module.exports = "${key}"`)
    const options = '--code my-notes --port 8123 --writes data --each-host'.split(' ')
    const command = ['--command', 'node server.js']
    const { notes } = await init(...options, ...command)
    assert.match(notes.join('\n'), /^node_modules\/ssh\/index\.js: .*private key.* "upstart pack" .*--include/m)
    const pack = () => upstart('pack', 'up/v1', '--root', 'root.json', '--sign', 'me', '-o', 'v1.upgrade')
    const refused = await pack()
    assert.equal(refused.code, 2)
    assert.match(refused.error, /service\/node_modules\/ssh\/index\.js \(a private key\)/)
    await rm(join(directory, 'up'), { recursive: true })
    await init(...options, ...command, '--include', 'node_modules/ssh/index.js')
    assert.equal((await pack()).code, 0)
  })

  it('values of variables stay on the hosts, and a file that may hold secrets is bundled only on request', async () => {
    // A key in Base64 that looks like a path.
    await write(
      'my-notes/.env',
      'PASSWORD="hunter 2"\nMAIL_FROM=notes@example.com\nAPI_KEY=/Zk3u9XbW+q8=\nHOME_PAGE=/etc/motd\n'
    )
    await write('my-notes/deploy.txt', `PuTTY-User-Key-File-3: ssh-ed25519`)
    const own = ['--code', 'my-notes', '--command', 'node server.js', '--port', '8123', '--writes', 'data']
    const { notes, next } = await init(...own, '--each-host', '--env', 'MAIL_FROM', '--include', 'deploy.txt')
    const text = await readFile(join(directory, 'up/v1/upgrade.ts'), 'utf8')
    assert.match(
      text,
      /environment: \{ file: '\/etc\/upstart-peer\/my-notes\.env', names: \['API_KEY', 'PASSWORD'\] \}/
    )
    assert.match(text, /files: \['\.\/service\/deploy\.txt'\]/)
    assert.match(text, /HOME_PAGE=\/etc\/motd MAIL_FROM=notes@example\.com exec node/)
    assert.match(notes.join(), /API_KEY, PASSWORD: .*\/etc\/upstart-peer\/my-notes\.env/)
    const file = join(directory, 'up/my-notes.env')
    assert.equal(await readFile(file, 'utf8'), 'API_KEY="/Zk3u9XbW+q8="\nPASSWORD="hunter 2"\n')
    assert.equal((await stat(file)).mode & 0o777, 0o600)
    assert.ok(next.includes('install -D -m 600 up/my-notes.env /etc/upstart-peer/my-notes.env'), next.join('\n'))
    assert.match(next.join('\n'), /upstart-peer .* --allow \/etc\/upstart-peer\/my-notes\.env /)
    const { code, out } = await upstart('pack', 'up/v1', '--root', 'root.json', '--sign', 'me', '-o', 'v1.upgrade')
    assert.equal(code, 0, out)
    const unknown = await upstart('init', 'other', ...own, '--each-host', '--include', 'nothing')
    assert.match(unknown.error, /Usage: --include nothing: /)
  })

  it('omits secrets from a service that is installed as a package', async () => {
    await write('node_modules/notes/server.js', SERVER)
    await write('node_modules/notes/prod.env', 'PASSWORD=hunter2')
    const own = ['--command', 'node server.js', '--port', '8123', '--writes', 'nothing', '--each-host']
    await init('--code', 'node_modules/notes', ...own)
    assert.deepEqual(await readdir(join(directory, 'up/v1/service')), ['server.js'])
  })

  it('symlinks to code and to external data still work in the copy', async () => {
    await mkdir(join(directory, 'shared/uploads'), { recursive: true })
    const links = {
      a: `${directory}/my-notes/lib`,
      b: 'lib',
      c: '../shared/uploads',
      d: '../shared',
      e: '/usr/bin/env'
    }
    for (const [name, target] of Object.entries(links)) await symlink(target, join(directory, 'my-notes', name))
    const own = ['--code', 'my-notes', '--command', 'node server.js', '--port', '8123', '--each-host']
    await init(...own, '--writes', join(directory, 'shared/uploads'))
    const copied = Object.keys(links).map((name) => readlink(join(directory, 'up/v1/service', name)))
    assert.deepEqual(await Promise.all(copied), ['lib', 'lib', 'uploads', join(directory, 'shared'), '/usr/bin/env'])
  })

  it('each external data directory gets exactly one name of its own', async () => {
    for (const path of ['a/uploads/1', 'b/uploads/1', 'shared/files/1']) await write(path)
    await symlink('../shared/files', join(directory, 'my-notes/files'))
    const [a, b, files] = ['a/uploads', 'b/uploads', 'shared/files'].map((path) => join(directory, path))
    const command = `node server.js ${a}/1 ${b}`
    const writes = [a!, `${a}/1`, b!, files!].flatMap((path) => ['--writes', path])
    const own = ['--code', 'my-notes', '--port', '8123', '--each-host']
    const { data } = await init(...own, '--command', command, ...writes)
    assert.deepEqual(data, [
      { path: a, name: 'uploads' },
      { path: b, name: 'b-uploads' },
      { path: files, name: 'files' }
    ])
    assert.equal(await commandIn(), "['node', 'server.js', 'uploads/1', 'b-uploads']")
    assert.ok((await stat(join(directory, 'up/v1/service/files'))).isDirectory())
  })

  it('passes the port and the data paths in the form that the service expects', async () => {
    await mkdir(join(directory, 'state'))
    await write('my-notes/node_modules/tool/cli.js')
    await mkdir(join(directory, 'my-notes/node_modules/.bin'))
    await symlink('../tool/cli.js', join(directory, 'my-notes/node_modules/.bin/tool'))
    await write('my-notes/package.json', '{ "scripts": { "start": "tool --port 8123" } }')
    await write('my-notes/.venv/bin/serve', `#!${directory}/my-notes/.venv/bin/python3\n`)
    await write('my-notes/.venv/pyvenv.cfg', 'home = /opt/python/bin\n')
    const cases: [command: string, writes: string, expected: string][] = [
      ['npm run start', 'data', `['sh', '-c', 'exec node_modules/.bin/tool --port $PORT']`],
      [`/opt/bin/node ${directory}/my-notes/server.js`, 'data', `['node', 'server.js']`],
      [`node server.js --data=${directory}/state`, `${directory}/state`, `['node', 'server.js', '--data=state']`],
      [
        `${directory}/my-notes/.venv/bin/serve -b :8123`,
        'data',
        `['sh', '-c', 'exec .venv/bin/python3 .venv/bin/serve -b :$PORT']`
      ],
      ['LISTEN=:8123 node server.js', 'data', `['sh', '-c', 'LISTEN=:$PORT exec node server.js']`],
      ['cd lib && node ../server.js', 'nothing', `['sh', '-c', 'cd lib && exec node ../server.js']`]
    ]
    for (const [command, writes, expected] of cases) {
      const own = ['--code', 'my-notes', '--command', command, '--port', '8123', '--writes', writes]
      const { notes } = await init(...own, '--each-host')
      assert.match(notes.join(), /Python environment .*\.venv needs \/opt\/python\/bin/)
      assert.equal(await commandIn(), expected, command)
      await rm(join(directory, 'up'), { recursive: true })
    }
    const own = ['--code', 'my-notes', '--command', 'node server.js', '--port', '8123', '--one']
    const { error } = await upstart('init', 'up', ...own, '--writes', join(directory, 'state'))
    assert.match(error, /Usage: --writes \S+\/state: .* --command/)
  })

  it('reads a systemd unit, for a service with a single instance', async () => {
    const unit = [
      `WorkingDirectory=${directory}/my-notes`,
      'Environment=NODE_ENV=production "GREETING=a b" PORT=8123',
      `ExecStart=/usr/bin/node ${directory}/my-notes/server.js`
    ]
    await write('notes.service', `[Service]\n${unit.join('\n')}\n`)
    await rm(join(directory, 'my-notes/.env'))
    const own = ['--unit', 'notes.service', '--service', 'Notes', '--port', '8123', '--writes', 'nothing', '--one']
    await init(...own, '--env', 'GREETING')
    assert.equal(
      await commandIn(),
      String.raw`['sh', '-c', 'NODE_ENV=production GREETING=\'a b\' exec node server.js']`
    )
    const text = await readFile(join(directory, 'up/v1/upgrade.ts'), 'utf8')
    assert.match(text, /schedule: \{ when: where\(\{ notes: 'here' \}\)/)
    const packed = await upstart('pack', 'up/v1', '--root', 'root.json', '--sign', 'me', '-o', 'v1.upgrade')
    assert.equal(packed.code, 0, packed.error)
    await upstart('init', 'up', '--parent', 'v1.upgrade')
    assert.match(await readFile(join(directory, 'up/v2/upgrade.ts'), 'utf8'), /when: where\(\{ notes: \['here'\] \}\)/)
  })

  it('reads the effective settings of a unit, including drop-ins, specifiers and quoted arguments', async () => {
    await write('state/notes/db.json')
    await write('notes.env', 'TOKEN=t0ps3cret\n')
    const unit = {
      ...{ LoadState: 'loaded', Id: 'notes@a.service', MainPID: 0, WorkingDirectory: join(directory, 'my-notes') },
      Environment: 'NODE_ENV=production "GREETING=a b" WEB_PORT=8123 INST=a',
      EnvironmentFiles: `${directory}/notes.env (ignore_errors=yes)`,
      ExecStartPre: '{ path=/bin/true ; }'
    }
    const words = [
      '/usr/bin/node',
      'server.js',
      'two words',
      '--port',
      '${WEB_PORT}',
      '--name=$$x',
      '--db-password',
      'hunter2'
    ]
    const start = JSON.stringify({ type: 'a(sas)', data: [['/usr/bin/node', words]] })
    const show = Object.entries(unit).map(([name, value]) => `${name}=${value}`)
    await write('bin/systemctl', `#!/bin/sh\ncat <<'END'\n${show.join('\n')}\nEND\n`)
    await write('bin/busctl', `#!/bin/sh\ncat <<'END'\n${start}\nEND\n`)
    for (const name of ['systemctl', 'busctl']) await chmod(join(directory, 'bin', name), 0o755)
    await rm(join(directory, 'my-notes/.env'))
    const path = process.env['PATH']
    process.env['PATH'] = `${directory}/bin:${path}`
    try {
      const { notes } = await init('--unit', 'notes@a', '--port', '8123', '--writes', 'data', '--each-host')
      assert.match(notes.join('\n'), /ExecStartPre=/)
    } finally {
      process.env['PATH'] = path
    }
    const text = await readFile(join(directory, 'up/v1/upgrade.ts'), 'utf8')
    assert.match(text, /names: \['GREETING', 'INST', 'TOKEN', 'DB_PASSWORD'\]/)
    assert.doesNotMatch(text, /hunter2|t0ps3cret|a b/)
    const [shell, flag, line] = Function(`return ${await commandIn()}`)()
    assert.deepEqual([shell, flag], ['sh', '-c'])
    const run = line.replace('exec node', `exec '${process.execPath}' -p 'process.argv.slice(1).join("|")'`)
    const { stdout, stderr } = spawnSync('sh', ['-c', run], {
      env: { PORT: '7', DB_PASSWORD: 'it is' },
      encoding: 'utf8'
    })
    assert.equal(stdout.trim(), 'server.js|two words|--port|7|--name=$x|--db-password|it is', stderr)
  })

  it('asks for the code directory of a process that runs in the root directory', async function () {
    if (process.platform !== 'linux') return this.skip() // lacks: proc, which shows processes
    const service = spawn(process.execPath, [join(directory, 'my-notes/server.js'), '0'], { cwd: '/', stdio: 'ignore' })
    try {
      await untilStarted(service)
      const { error } = await upstart('init', 'up', '--pid', String(service.pid))
      assert.match(error, /Usage: --code \S+\/my-notes /)
      const whole = await upstart('init', 'up', '--code', '/', '--pid', String(service.pid))
      assert.match(whole.error, /Usage: --code \/: /)
    } finally {
      service.kill()
    }
  })

  it('warns if peers run the service with another release of its interpreter', async function () {
    if (process.platform !== 'linux') return this.skip() // lacks: proc, which shows processes
    const other = spawnSync('sh', ['-c', 'command -v node'], {
      env: { PATH: '/usr/local/bin:/usr/bin:/bin' },
      encoding: 'utf8'
    })
    const program = other.stdout.trim()
    if (program === '') return this.skip() // lacks: a second node
    const version = spawnSync(program, ['--version'], { encoding: 'utf8' }).stdout.trim().slice(1)
    if (`v${version}` === process.version) return this.skip() // lacks: a second release of node
    const service = spawn(program, ['server.js', '0'], { cwd: join(directory, 'my-notes'), stdio: 'ignore' })
    try {
      await untilStarted(service)
      const own = ['--pid', String(service.pid), '--port', '8123', '--writes', 'data', '--each-host']
      const { notes } = await init(...own)
      assert.ok(notes[0].startsWith(`the service runs on node ${version} (`), notes.join('\n'))
      assert.ok(notes[0].includes(`with its own node ${process.version.slice(1)} (`), notes.join('\n'))
    } finally {
      service.kill()
    }
  })

  it('detects the command, the port and the data of a running process', async function () {
    if (process.platform !== 'linux') return this.skip() // lacks: proc, which shows processes
    const service = spawn(process.execPath, ['server.js', '0'], { cwd: join(directory, 'my-notes'), stdio: 'ignore' })
    try {
      await untilStarted(service)
      let refusal = ''
      await until('it listens', async () => {
        refusal = (await upstart('init', 'up', '--pid', String(service.pid))).error
        return !refusal.includes('--port')
      })
      assert.match(refusal, /^upstart: Usage: .*: --writes data --one or --each-host$/m)
      const { next } = await init('--pid', String(service.pid), '--each-host', '--writes', 'data')
      const [, port] = /--port (\d+) /.exec(next.join('\n'))!
      await fetch(`http://127.0.0.1:${port}/`)
      const after = await upstart('init', 'other', '--pid', String(service.pid))
      assert.match(after.error, /--writes last.json --writes data /)
      // The data of a server is searched for in its code directory, and not where it runs.
      await write('elsewhere/changed.json', '{}')
      const server = await upstart('init', 'other', '--server', '--pid', String(service.pid), '--code', 'elsewhere')
      assert.match(server.error, /--writes \S*changed\.json/)
    } finally {
      service.kill()
    }
  })

  it('prompts on a terminal, with the detected values as defaults', async () => {
    const asked: string[] = []
    const before = process.cwd()
    process.chdir(directory)
    try {
      const ask = async (question: string, otherwise: string): Promise<string> => {
        asked.push(otherwise)
        return question.startsWith('directory') ? 'my-notes' : otherwise
      }
      const terminal = { out: () => undefined, error: assert.fail, ask }
      const connect = () => assert.fail('no fleet is needed')
      assert.equal(await run(['init', 'up'], { connect, release: RELEASE, terminal }), 0)
    } finally {
      process.chdir(before)
    }
    assert.deepEqual(asked, ['none', 'node server.js', '8123', 'data', 'yes'])
    assert.equal(await commandIn(), "['node', 'server.js']")
  })

  it('without a terminal, one refusal lists all missing options', async () => {
    const { error } = await upstart('init', 'up', '--code', 'my-notes')
    assert.match(error, /: --command 'node server.js' --port 8123 --writes data --one or --each-host$/m)
    assert.ok(!existsSync(join(directory, 'up')))
  })
})
