/** The agent that acts as root for the peer, against a model of systemd and apt (SPEC X31 to X33). */
import assert from 'node:assert/strict'
import { once } from 'node:events'
import fs, {
  chmodSync,
  existsSync,
  globSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync
} from 'node:fs'
import { syncBuiltinESMExports } from 'node:module'
import { join } from 'node:path'
import { mock } from 'node:test'
import { GRANTS_FILE } from '../../../../../node/platform/servers/root-agent/grants.ts'
import type { Cause } from '../../../../../node/platform/servers/root-agent/own-exit.ts'
import { HOST, type Result } from '../../../../../node/platform/servers/root-agent/system.ts'
import { AgentConnection } from '../../../../../node/platform/servers/units/agent-connection.ts'
import { FakeHost, UNIT } from './fake-host.ts'

const ID = '0123456789abcdef'
const NOTHING = { packages: {}, directory: null, command: null }
const exitWith = (code: number, stdout = ''): Result => ({ code, stdout, stderr: '' })

describe('the agent', () => {
  let host: FakeHost
  let agent: AgentConnection
  beforeEach(() => {
    host = new FakeHost()
    agent = new AgentConnection(host.connect(), UNIT)
  })
  afterEach(() => host.remove())

  const ask = (op: string, fields: object = {}) => agent.request({ op, unit: UNIT, ...fields })
  const withPackages = (op: string, packages: object) => ask(op, { ...NOTHING, packages })
  const withCommand = (command: string[]) => ask('install', { ...NOTHING, directory: ID, command })
  const directory = (id = ID) => host.path(`opt/upstart-units/${UNIT}/${id}`)

  async function upload(id = ID): Promise<void> {
    await ask('open-directory', { directory: id })
    await ask('add-file', { path: 'server', isExecutable: true })
    await ask('append', { base64: btoa('#!/bin/sh\n') })
    await ask('add-file', { path: 'settings', isExecutable: false })
    await ask('add-symlink', { path: 'link', target: 'server' })
    await ask('close-directory')
  }

  describe('X31: refuses, without running anything,', () => {
    const install = (fields: object) => ({ op: 'install', ...NOTHING, ...fields })
    const requests: Record<string, object> = {
      'another unit': { op: 'stop', unit: 'ssh.service' },
      'the journal of another unit': { op: 'journal', unit: 'ssh.service' },
      'hooks for another unit': { op: 'hooks', unit: 'ssh.service' },
      'an option as a unit': { op: 'stop', unit: '--all' },
      'a pattern as a unit': { op: 'stop', unit: 'd*.service' },
      'a path as a unit': { op: 'stop', unit: `../${UNIT}` },
      'a list as a unit': { op: 'stop', unit: [UNIT] },
      'a unit with a line break': { op: 'stop', unit: `${UNIT}\n` },
      'an unknown operation': { op: 'mask' },
      'an inherited operation': { op: 'constructor' },
      'an unknown field': { op: 'stop', force: true },
      'another package': install({ packages: { curl: '1' } }),
      'another package for a rollback': { op: 'prepare-rollback', packages: { db: '1' }, after: { curl: '1' } },
      'the download of another package': { op: 'keep', packages: { curl: '1' } },
      'an option as a package': install({ packages: { '--purge': '1' } }),
      'a removal as a package': install({ packages: { 'db-': '1' } }),
      'a file as a package': install({ packages: { './db.deb': '1' } }),
      'an option as a version': install({ packages: { db: '-oAPT::Update::Pre-Invoke::=id' } }),
      'a pattern as a version': install({ packages: { db: '1*' } }),
      'a path as a version': install({ packages: { db: '1/../../x' } }),
      'a path as a directory': { op: 'open-directory', directory: '../../../../etc/x' },
      'a command together with packages': install({ packages: { db: '2' }, directory: ID, command: ['/bin/true'] }),
      'a line break in a command': install({ directory: ID, command: ['/bin/true', 'a\nUser=root'] }),
      'a carriage return in a command': install({ directory: ID, command: ['/bin/true', 'a\rUser=root'] }),
      'a program outside of the directory': install({ directory: ID, command: ['./../other'] }),
      'an empty command': install({ directory: ID, command: [] }),
      ...Object.fromEntries(
        [...'+!@-:|'].map((prefix) => [
          `the prefix ${prefix}`,
          install({ directory: ID, command: [`${prefix}/bin/true`] })
        ])
      )
    }
    for (const [title, request] of Object.entries(requests))
      it(title, async () => {
        await assert.rejects(agent.request({ unit: UNIT, ...request }), { name: 'NotStarted' })
        assert.deepEqual([host.commands, host.dropIn, host.hookAccounts], [[], '', []])
        assert.ok(await ask('inspect'), 'the connection still works')
      })
  })

  it('X31: ignores a list of units that others can write, or that is a symlink', async () => {
    const file = host.path(GRANTS_FILE)
    chmodSync(file, 0o664)
    await assert.rejects(ask('stop'), /other than root/)
    chmodSync(file, 0o644)
    renameSync(file, `${file}.real`)
    symlinkSync(`${file}.real`, file)
    await assert.rejects(ask('stop'), /ELOOP/)
    assert.deepEqual(host.commands, [])
  })

  it('X31: stops obeying as soon as root has removed the unit from its list', async () => {
    await ask('inspect')
    host.grant({})
    await assert.rejects(ask('stop'), /does not let its peer manage/)
  })

  for (const [title, text] of [
    ['is not JSON', 'stop\n'],
    ['has no id', `{"op":"stop","unit":"${UNIT}"}\n`],
    ['never ends', ' '.repeat(3 * 2 ** 20)]
  ] as const)
    it(`X31: closes the connection after a line that ${title}`, async () => {
      const connection = host.connect().resume()
      connection.write(text)
      await Promise.allSettled([once(connection, 'close')])
      assert.deepEqual(host.commands, [])
    })

  it('X31: shows no property of a unit that may hold a secret', async () => {
    host.unit['Environment'] = 'PASSWORD=secret'
    assert.doesNotMatch(JSON.stringify(await ask('inspect')), /secret/)
  })

  it("X31: imports only its own folder and Node's modules", () => {
    const folder = join(import.meta.dirname, '../../../../../node/platform/servers/root-agent')
    const sources = readdirSync(folder).map((name) => readFileSync(join(folder, name), 'utf8'))
    const imported = sources.flatMap((text) =>
      [...text.matchAll(/\b(?:from|import|require)\s*\(?\s*'([^']+)'/g)].map(([, path]) => path!)
    )
    assert.ok(imported.includes('./grants.ts'))
    assert.deepEqual(
      imported.filter((path) => !/^(node:[\w/]+|\.\/[\w-]+\.ts)$/.test(path)),
      []
    )
  })

  describe('without a usable journal', () => {
    const inspectAfterStop = async (NotifyAccess: string, journal: Result) => {
      host.intercept = (command) => (command.startsWith('journalctl') ? journal : undefined)
      host.end()
      const times = { ActiveExitTimestampMonotonic: '10', ExecMainExitTimestampMonotonic: '20' }
      Object.assign(host.unit, times, { NotifyAccess, ExecMainStatus: '0' })
      return (await ask('inspect')) as Cause
    }

    it('does not take the shutdown that a server has announced for a stop by an administrator', async () => {
      assert.equal((await inspectAfterStop('main', exitWith(1))).isCauseUnknown, true)
    })

    it('recognizes a stop although an older journalctl prints messages instead of ids', async () => {
      const { isOwnExit, isCauseUnknown } = await inspectAfterStop('none', exitWith(0, 'Stopped Database.\n'))
      assert.deepEqual([isOwnExit, isCauseUnknown], [undefined, undefined])
    })
  })

  describe('X32: code from a bundle', () => {
    it("runs hooks as the unit's user, or as the account that root has named", async () => {
      await ask('hooks')
      host.grant({ [UNIT]: { packages: [], hookUser: 'probe' } })
      await new AgentConnection(host.connect(), UNIT).request({ op: 'hooks', unit: UNIT })
      assert.deepEqual(host.hookAccounts, [
        { uid: 101, gid: 102 },
        { uid: 103, gid: 104 }
      ])
    })

    for (const user of ['', 'root', 'toor', 'wheel', 'sudo', 'upstart-peer'])
      it(`never runs hooks as the user "${user}"`, async () => {
        host.unit['User'] = user
        await assert.rejects(ask('hooks'), /would run as root/)
        assert.deepEqual(host.hookAccounts, [])
      })

    for (const [check, settings] of [
      ['sudo', {}],
      ['getent', { Group: 'docker' }],
      ['id', { User: 'root', DynamicUser: 'yes' }]
    ] as const)
      it(`gets no directory if ${check} is killed while it examines the account`, async () => {
        Object.assign(host.unit, settings)
        host.intercept = (command) => (command.startsWith(check) ? HOST.run(['sh', '-c', 'kill -9 $$']) : undefined)
        await assert.rejects(upload(), new RegExp(`${check} did not finish`))
      })

    it("accepts a sudo rule for all accounts only if it asks for root's password", async () => {
      const prepare = (defaults: string, ...rules: string[]) => {
        const lines = [
          'Matching Defaults entries for db on db-1:',
          defaults,
          '\nUser db may run the following commands on db-1:',
          ...rules
        ]
        host.intercept = (command) => (command.startsWith('sudo') ? exitWith(0, lines.join('\n    ')) : undefined)
        return ask('prepare', NOTHING)
      }
      await prepare('env_reset, targetpw', '(ALL) ALL')
      await assert.rejects(prepare('env_reset, targetpw', '(ALL) ALL', '(root) NOPASSWD: ALL'), /can become root/)
      await assert.rejects(prepare('env_reset, !targetpw', '(ALL) ALL'), /can become root/)
    })

    it("keeps running a dynamic user's hooks, but prepares no version that depends on them", async () => {
      Object.assign(host.unit, { User: 'dynamic', DynamicUser: 'yes' })
      await assert.rejects(
        ask('prepare', NOTHING),
        /upstart host add DESTINATION --manage db.service --hook-user ACCOUNT$/
      )
      await ask('hooks')
    })

    it('does not make the agent read a file of the host through a symlink', async () => {
      writeFileSync(host.path('private'), '#!/missing\n', { mode: 0o700 })
      await ask('open-directory', { directory: ID })
      await ask('add-symlink', { path: 'link', target: host.path('private') })
      await ask('close-directory')
      await assert.doesNotReject(withCommand([`${directory()}/link`]))
    })

    it('has its header read from the upload, and not through a symlink that may change', async () => {
      await upload()
      symlinkSync(`${directory()}/server`, host.path('link'))
      const open = mock.method(fs, 'openSync').mock
      syncBuiltinESMExports()
      await ask('prepare', { ...NOTHING, directory: ID, command: [host.path('link')] }).finally(() => {
        open.restore()
        syncBuiltinESMExports()
      })
      const opened = open.calls.map(({ arguments: [path] }) => path)
      assert.deepEqual([opened.includes(`${directory()}/server`), opened.includes(host.path('link'))], [true, false])
    })

    it('keeps the privileges that a drop-in of release 0.3.0 has left to it', async () => {
      await upload()
      await withCommand(['./server'])
      const path = host.path(`etc/systemd/system/${UNIT}.d/upstart-peer.conf`)
      writeFileSync(path, host.dropIn.replace('NoNewPrivileges=yes\n', ''))
      await withCommand(['./server', 'next'])
      assert.match(host.dropIn, /"next"\n$/)
    })

    it('is not installed unless systemd then reports its program', async () => {
      await upload()
      host.unit['ExecStart'] = `{ path=/usr/bin/db ; argv[]=/usr/bin/db ${directory()}/server ; }`
      await assert.rejects(withCommand(['./server']), /does not use the command/)
    })

    const privileges = [
      { User: '' },
      { User: 'toor' },
      { User: 'root', DynamicUser: 'yes' },
      { Group: 'root' },
      { SupplementaryGroups: 'docker' },
      { SupplementaryGroups: 'adm root' },
      { AmbientCapabilities: 'cap_net_bind_service cap_sys_admin' },
      { ExecStartPre: '{ path=/opt/upstart-units/x ; flags=privileged }' }
    ]
    for (const settings of privileges)
      it(`gets no directory and no drop-in in a unit with ${JSON.stringify(settings)}`, async () => {
        await upload()
        Object.assign(host.unit, settings)
        await assert.rejects(ask('open-directory', { directory: 'f'.repeat(16) }), /"directory" is refused/)
        await assert.rejects(withCommand(['./server']), /"directory" is refused/)
        assert.equal(host.dropIn, '')
      })

    it('gets modes that the agent chooses, and a name only when it is complete', async () => {
      await ask('open-directory', { directory: ID })
      await assert.rejects(ask('add-file', { path: 'server', isExecutable: true, mode: 0o4755 }))
      assert.equal(existsSync(directory()), false)
      await upload()
      const modes = ['server', 'settings'].map((name) => statSync(join(directory(), name)).mode & 0o7122)
      assert.deepEqual(modes, [0o100, 0])
      assert.deepEqual(readdirSync(join(directory(), '..')), [ID])
      assert.deepEqual(await ask('find-directory', { directory: ID }), { path: directory(), isComplete: true })
    })

    it('cannot write outside of its directory, whether directly or through a symlink', async () => {
      const outside = host.path('outside')
      mkdirSync(outside)
      await ask('open-directory', { directory: ID })
      await ask('add-symlink', { path: 'link', target: outside })
      await ask('add-symlink', { path: 'dangling', target: join(outside, 'file') })
      for (const path of ['link/file', 'link', 'dangling', '../file', join(outside, 'file'), 'a/../../file', '']) {
        await assert.rejects(ask('add-file', { path, isExecutable: false }), path)
        await assert.rejects(ask('add-directory', { path }), path)
        await assert.rejects(ask('add-symlink', { path, target: '/' }), path)
      }
      await assert.rejects(ask('append', { base64: btoa('x') }))
      assert.deepEqual(readdirSync(outside), [])
    })

    it('cannot put a symlink in the place of an entry that something has deleted from its upload', async () => {
      const outside = host.path('outside')
      mkdirSync(outside)
      await ask('open-directory', { directory: ID })
      await ask('add-directory', { path: 'parent' })
      await ask('add-file', { path: 'file', isExecutable: false })
      const [draft] = readdirSync(join(directory(), '..'))
      for (const path of ['parent', 'file']) rmSync(join(directory(draft), path), { recursive: true })
      await assert.rejects(ask('add-symlink', { path: 'parent', target: outside }))
      await assert.rejects(ask('add-symlink', { path: 'file', target: join(outside, 'file') }))
      await assert.rejects(ask('append', { base64: btoa('x') }))
      await assert.rejects(ask('add-file', { path: 'parent/file', isExecutable: false }))
      await assert.rejects(ask('close-directory'))
      assert.deepEqual(readdirSync(outside), [])
    })

    it('keeps its unfinished upload while other connections upload', async () => {
      const first = agent
      await ask('open-directory', { directory: ID })
      agent = new AgentConnection(host.connect(), UNIT)
      for (const digit of '12345') await upload(digit.repeat(16))
      await first.request({ op: 'close-directory', unit: UNIT })
      assert.ok(existsSync(directory()))
    })

    it('keeps another unit from installing a package that both units share', async () => {
      await upload()
      await withCommand(['./server'])
      host.grant({ [UNIT]: { packages: ['db'] }, 'other.service': { packages: ['db'] } })
      await assert.rejects(
        ask('install', { ...NOTHING, unit: 'other.service', packages: { db: '2' } }),
        /shares packages/
      )
    })

    it('is started only by a regular, executable file', async () => {
      await upload()
      for (const program of ['./link', './settings', './missing', './link/server'])
        await assert.rejects(withCommand([program]), /must be an executable file/)
      assert.equal(host.dropIn, '')
    })

    it('is started by a drop-in that has an escaped ExecStart, and forbids new privileges', async () => {
      await upload()
      await withCommand(['./server', './settings', '"; +/bin/sh', '%n $HOME\\', ';'])
      const words = String.raw`"${directory()}/server" "${directory()}/settings" "\"; +/bin/sh" "%%n $$HOME\\" ";"`
      assert.equal(host.dropIn, `[Service]\nExecStart=\nExecStart=${words}\nNoNewPrivileges=yes\n`)
    })

    it('loses its drop-in before a package can start the unit', async () => {
      await upload()
      await withCommand(['./server'])
      await ask('stop')
      await withPackages('install', { db: '2' })
      assert.deepEqual([host.dropIn, host.events], ['', ['stop', 'install 2', 'start 2']])
    })

    it('gets no drop-in while another connection installs a package whose unit runs as root', async () => {
      await upload()
      const begun = Promise.withResolvers<void>()
      const finished = Promise.withResolvers<undefined>()
      host.intercept = (command) => {
        // systemd learns of the new unit file only when it is reloaded.
        if (command.endsWith('daemon-reload') && host.events.includes('install 2')) host.unit['User'] = ''
        if (!command.includes('--simulate')) return undefined
        begun.resolve()
        return finished.promise
      }
      const other = new AgentConnection(host.connect(), UNIT)
      const installed = other.request({ op: 'install', unit: UNIT, ...NOTHING, packages: { db: '2' } })
      await begun.promise
      const refused = assert.rejects(withCommand(['./server']), /runs as root/)
      await ask('inspect')
      finished.resolve(undefined)
      await Promise.all([installed, refused])
      assert.equal(host.dropIn, '')
    })

    it('is installed without a second examination of the unit, unless a package has changed since', async () => {
      await upload()
      const prepare = () => ask('prepare', { ...NOTHING, directory: ID, command: ['./server'] })
      await prepare()
      host.commands.length = 0
      await withCommand(['./server'])
      assert.deepEqual(host.commands, [
        'systemctl daemon-reload',
        `systemctl show --property=ExecStart,DropInPaths -- ${UNIT}`
      ])
      await prepare()
      await withPackages('install', { db: '2' })
      host.unit['User'] = ''
      await assert.rejects(withCommand(['./server']), /runs as root/)
    })

    it('is removed after four newer directories, unless the drop-in names it', async () => {
      await upload()
      await withCommand(['./server'])
      for (const digit of '123456') await upload(digit.repeat(16))
      assert.equal(readdirSync(join(directory(), '..')).length, 5)
      assert.ok(existsSync(directory()) && existsSync(directory('6'.repeat(16))))
    })
  })

  describe('X33: packages', () => {
    it('are refused with a cause and a fix, which the peer gets separately', async () => {
      host.plan = 'Remv db-sentinel [1]'
      const parts = {
        problem: 'the installation would remove db-sentinel',
        fix: 'name matching versions in "packages"'
      }
      await assert.rejects(withPackages('prepare', { db: '2' }), parts)
    })

    for (const [plan, message] of [
      [
        'Inst libc6 [2.36] (2.37 Debian [amd64])\nInst libssl3 [3.0] (3.1 Debian [amd64])',
        /would change libc6, libssl3.* --package libc6 --package libssl3$/
      ],
      ['Remv db-sentinel [1]', /would remove db-sentinel/]
    ] as const)
      it(`are refused, with the names, if the plan has "${plan.split(' ', 2).join(' ')}"`, async () => {
        host.plan = plan
        for (const op of ['prepare', 'install']) await assert.rejects(withPackages(op, { db: '2' }), message)
        assert.deepEqual(host.events, [])
      })

    it('may bring a new dependency, which is downloaded in advance', async () => {
      host.plan = 'Inst libnew (1 Debian [amd64])'
      await withPackages('prepare', { db: '2' })
      assert.ok(host.commands.some((one) => /^apt-get download .* libnew=1$/.test(one)))
      assert.deepEqual(host.events, [])
    })

    it('need neither a download nor a simulation once they are prepared, and keep the configuration files', async () => {
      await withPackages('prepare', { db: '2' })
      host.commands.length = 0
      await withPackages('install', { db: '2' })
      const [only, ...others] = host.commands.filter((one) => one.startsWith('apt-get'))
      assert.deepEqual(others, [])
      assert.match(only!, /--force-confold .*--no-remove -- /)
    })

    it("are simulated again if root's list has changed since", async () => {
      host.grant({ [UNIT]: { packages: ['db', 'libdb'] } })
      host.plan = 'Inst libdb [1] (2 Debian [amd64])'
      await withPackages('prepare', { db: '2' })
      host.grant({ [UNIT]: { packages: ['db'] } })
      await assert.rejects(withPackages('install', { db: '2' }), /would change libdb/)
    })

    it('can be rolled back after the repository has dropped the old version', async () => {
      host.listed = ['1']
      host.published = ['2']
      await ask('keep', { packages: { db: '1' } })
      await withPackages('install', { db: '2' })
      await withPackages('install', { db: '1' })
      assert.deepEqual(host.events, ['install 2', 'install 1'])
    })

    it('are not kept if apt has downloaded something else', async () => {
      host.intercept = (command) =>
        command.startsWith('dpkg-deb') ? { code: 0, stdout: 'dbx 2\n', stderr: '' } : undefined
      await assert.rejects(withPackages('install', { db: '2' }), /did not download/)
      assert.deepEqual(globSync('var/cache/**/*.deb', { cwd: host.root }), [])
    })

    it("wait for dpkg's lock, but not for a lock with the same inode number on another disk", async () => {
      const lock = host.path('var/lib/dpkg/lock-frontend')
      mkdirSync(host.path('proc/141/fd'), { recursive: true })
      writeFileSync(lock, '')
      writeFileSync(host.path('proc/141/comm'), 'apt-get\n')
      writeFileSync(host.path('proc/locks'), `4: POSIX  ADVISORY  WRITE 141 00:6d:${statSync(lock).ino} 0 EOF\n`)
      await withPackages('prepare', { db: '2' })
      symlinkSync(lock, host.path('proc/141/fd/4'))
      await assert.rejects(withPackages('prepare', { db: '2' }), /apt-get \(process 141\) holds/)
      await withPackages('prepare', { db: '1' })
    })

    it('count as locked after a stop if the locks cannot be read, but do not fail the stop', async () => {
      writeFileSync(host.path('var/lib/dpkg/lock-frontend'), '')
      assert.partialDeepStrictEqual(await ask('stop'), { ActiveState: 'inactive', arePackagesLocked: true })
    })

    it('get a clear refusal on a host without apt', async () => {
      host.hasApt = false
      await assert.rejects(withPackages('prepare', { db: '2' }), /needs apt and dpkg/)
    })

    it('are installed completely although the peer disconnects', async () => {
      host.intercept = (command) => void (command.includes('--simulate') && agent.close())
      await assert.rejects(withPackages('install', { db: '2' }))
      await host.remove()
      assert.deepEqual(host.events, ['install 2'])
    })
  })
})
