/** The kinds of units that `scripts/hosts --on systemd` tries against a real systemd (SPEC X32, X35). */
import assert from 'node:assert/strict'
import { isEmpty } from '../../../node/platform/servers/units/unit-state.ts'
import { NOTHING, SLEEPS, type SmallUnit, type UnitCase, until, writeLines } from './small-unit.ts'

const FORKS = ['Type=forking', 'ExecStart=/bin/sh -c "sleep infinity &"']
const EXITS_WITH_0 = `ExecStart=/bin/sh -c "trap 'exit 0' TERM; sleep infinity & wait"`

async function tellExitFromStop(unit: SmallUnit, ...settings: string[]): Promise<void> {
  await unit.create(...settings)
  await unit.deploy()
  assert.equal((await unit.exitAfter(`systemctl kill ${unit.name}`)).isCommanded, false)
  await unit.deploy()
  assert.equal((await unit.exitAfter(`systemctl stop ${unit.name}`)).isCommanded, true)
  await assert.rejects(unit.stage(NOTHING, true), /the peer did not stop it/)
}

const withoutJournal =
  (run: UnitCase): UnitCase =>
  async (unit) => {
    await unit.host.run('mount --bind /bin/false /usr/bin/journalctl')
    await run(unit).finally(() => unit.host.run('umount /usr/bin/journalctl'))
  }

export const SYSTEMD_CASES: Readonly<Record<string, UnitCase>> = {
  'An exit with 0 is a crash, and a stop is not': (unit) => tellExitFromStop(unit, EXITS_WITH_0),
  'The same holds without a journal': withoutJournal((unit) => tellExitFromStop(unit, EXITS_WITH_0)),
  'The same holds for Type=forking': (unit) => tellExitFromStop(unit, ...FORKS),
  'The same holds for a unit without a main process': (unit) => tellExitFromStop(unit, ...FORKS, 'GuessMainPID=no'),

  'An exit of which systemd has no record holds up an upgrade, but no rollback': withoutJournal(async (unit) => {
    await unit.create(EXITS_WITH_0)
    await unit.deploy()
    await unit.exitAfter(`systemctl disable ${unit.name}; systemctl kill ${unit.name}`)
    await assert.rejects(unit.stage(), /does not tell whether it was stopped/)
    await unit.deploy(NOTHING, true)
  }),

  "The death of an init script's server is a crash, although its unit stays active": async (unit) => {
    const daemon = `start-stop-daemon --$1 --oknodo --pidfile /run/${unit.name}.pid`
    const start = `${daemon} --make-pidfile --background --startas /bin/sleep -- infinity`
    writeLines(unit.host, `etc/init.d/${unit.name}`, ['#!/bin/sh', `[ $1 = start ] || exec ${daemon}`, start], 0o755)
    unit.grant({ hookUser: 'daemon' })
    await unit.host.run('systemctl daemon-reload', `systemctl start ${unit.name}`)
    await unit.deploy()
    assert.equal((await unit.exitAfter(`kill -9 $(cat /run/${unit.name}.pid)`)).isCommanded, false)
    const state = await unit.managed.inspect()
    assert.deepEqual([state.ActiveState, isEmpty(state), await unit.isReady()], ['active', true, false])
    await unit.deploy()
  },

  'A server that survives its stop is reported': async (unit) => {
    await unit.create(...FORKS, 'GuessMainPID=no', 'KillMode=process', 'RemainAfterExit=yes')
    await unit.deploy()
    assert.match((await unit.runner!.stop()) ?? '', /survived its stop/)
  },

  'A start that systemd skips or refuses holds up no rollback': async (unit) => {
    await unit.create(SLEEPS, 'Restart=always')
    await unit.deploy()
    writeLines(unit.host, 'etc/systemd/system/failing.service', ['[Service]', 'Type=oneshot', 'ExecStart=/bin/false'])
    for (const setting of ['ConditionPathExists=/none', 'AssertPathExists=/none', 'Requires=failing.service']) {
      unit.addDropIn('start.conf', '[Unit]', 'After=failing.service', setting)
      await unit.host.run('systemctl daemon-reload')
      await unit.switchTo(await unit.stage())
      await until(() => unit.exits.splice(0).length > 0)
      unit.addDropIn('start.conf')
      await unit.deploy(NOTHING, true)
    }
  },

  'A unit that has never had a process may still be serving': async (unit) => {
    await unit.create('Type=oneshot', 'RemainAfterExit=yes', 'ExecStart=/bin/true')
    await unit.deploy()
    assert.equal(isEmpty(await unit.managed.inspect()), false)
  },

  'A Type=notify unit is not ready until it has notified': async (unit) => {
    const gate = `/tmp/${unit.name}`
    const script = `until [ -e ${gate} ]; do sleep 0.2; done; systemd-notify --ready; exec sleep infinity`
    await unit.create('Type=notify', 'NotifyAccess=all', `ExecStart=/bin/sh -c "${script}"`)
    await unit.switchTo(await unit.stage())
    assert.match((await unit.runner!.run('ready')).text, /as activating/)
    await unit.host.run(`touch ${gate}`)
    await until(() => unit.isReady())
  },

  'A dynamic user needs another account for hooks, which outlasts a failure': async (unit) => {
    await unit.create(SLEEPS, 'User=', 'DynamicUser=yes')
    await assert.rejects(unit.stage(), /DynamicUser=yes.*--hook-user/)
    unit.grant({ hookUser: 'daemon' })
    await unit.deploy()
    await unit.exitAfter(`systemctl kill --signal KILL ${unit.name}`)
    await unit.deploy(await unit.upload())
  },

  'A command runs despite NoExecPaths, and what cannot run is refused before the stop': async (unit) => {
    await unit.create(SLEEPS, 'NoExecPaths=/', 'ExecPaths=/bin/sleep /usr/lib /lib')
    await unit.deploy()
    const version = await unit.upload()
    await unit.deploy(version)
    assert.match(await unit.findProgram(), /^\/opt\/upstart-units/)
    await assert.rejects(unit.stage(await unit.upload(Buffer.from('#!/bin/sh\n'))), /forbids \/bin\/sh/)
    await assert.rejects(unit.stage({ ...version, command: ['/usr/bin/env'] }), /forbids \/usr\/bin\/env/)
    await unit.host.run('install -D /bin/sleep /run/user/server')
    unit.addDropIn('hide.conf', 'ProtectHome=yes')
    await assert.rejects(unit.stage({ ...version, command: ['/run/user/server'] }), /ProtectHome of/)
    for (const setting of ['InaccessiblePaths=-/opt', 'TemporaryFileSystem=/opt:ro', 'RootDirectory=/srv']) {
      unit.addDropIn('hide.conf', setting)
      await assert.rejects(unit.stage(version), new RegExp(`${setting.split('=')[0]} of \\S+ hides`))
    }
    unit.addDropIn('hide.conf', 'TemporaryFileSystem=/opt:ro', 'BindReadOnlyPaths=/opt/upstart-units')
    await unit.deploy(version)
    assert.match(await unit.findProgram(), /^\/opt\/upstart-units/)
  },

  'A later drop-in with a command is found before the stop, and an earlier one does no harm': async (unit) => {
    await unit.create(SLEEPS)
    await unit.deploy()
    const version = await unit.upload()
    await unit.stage(version)
    unit.addDropIn('zz local.conf', 'ExecStart=', SLEEPS)
    await assert.rejects(unit.stage(version), { name: 'Error', message: /zz local.conf overrides the command/ })
    unit.addDropIn('zz local.conf', 'LimitNOFILE=1000')
    unit.addDropIn('override.conf', 'ExecStart=', SLEEPS)
    await unit.deploy(version)
    assert.match(await unit.findProgram(), /^\/opt\/upstart-units/)
    assert.deepEqual(await unit.managed.findRestartReasons(version), [])
  },

  'A masked unit is neither upgraded nor restarted': async (unit) => {
    await unit.create(SLEEPS)
    await unit.deploy()
    for (const verb of ['mask', 'stop']) {
      await unit.host.run(`systemctl ${verb} ${unit.name}`)
      await assert.rejects(unit.stage(), /as masked; install or unmask/)
      await assert.rejects(unit.runner!.verify(), /as masked/)
    }
  },

  'A name that has become an alias keeps its journal, its command and its exits': async (unit) => {
    const lines = ['[Install]', `Alias=${unit.name}.service`, '[Service]', 'User=daemon', SLEEPS]
    writeLines(unit.host, 'usr/lib/systemd/system/renamed.service', lines)
    await unit.host.run('systemctl enable --now renamed')
    await unit.deploy()
    await unit.deploy(await unit.upload())
    assert.match(await unit.findProgram(), /^\/opt\/upstart-units/)
    await until(() => unit.lines.some((line) => line.includes('renamed')))
    assert.equal((await unit.exitAfter('systemctl kill renamed')).isCommanded, false)
  },

  'An account that can become root runs no code of a bundle, and a command gains no privileges': async (unit) => {
    const { host, name } = unit
    await host.run(`useradd --groups sudo ${name}`)
    await unit.create(SLEEPS, `User=${name}`)
    const allow = (commands: string): string => `echo '${name} ALL=NOPASSWD: ${commands}' >/etc/sudoers.d/${name}`
    for (const next of [`gpasswd --delete ${name} sudo; ${allow('ALL')}`, allow('/usr/bin/id')]) {
      await assert.rejects(unit.managed.openHooks(), /can become root/)
      await assert.rejects(unit.upload(), /can become root/)
      await host.run(next)
    }
    await unit.deploy()
    await unit.deploy(await unit.upload())
    await unit.findProgram()
    assert.match(await host.run(`cat /proc/${(await unit.managed.inspect()).MainPID}/status`), /^NoNewPrivs:\s1$/m)
  }
}
