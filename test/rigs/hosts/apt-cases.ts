/** The installations that `scripts/hosts --on systemd` tries against a real apt, with a repository on the host's loopback (SPEC X33). */
import assert from 'node:assert/strict'
import type { Installation } from '../../../node/platform/servers/root-agent/requests.ts'
import type { Machine } from './machine.ts'
import { NOTHING, SLEEPS, type SmallUnit, type UnitCase, writeLines } from './small-unit.ts'

const REPOSITORY = '/srv/small'

export async function startRepository(host: Machine): Promise<void> {
  await host.run(
    `mkdir ${REPOSITORY}`,
    `echo 'deb [trusted=yes] http://127.0.0.1:8000 ./' >/etc/apt/sources.list`,
    'dpkg --add-architecture i386',
    `systemd-run --property StandardError=append:${REPOSITORY}.log python3 -u -m http.server -b 127.0.0.1 -d ${REPOSITORY}`,
    'curl --silent --retry 60 --retry-delay 1 --retry-connrefused http://127.0.0.1:8000'
  )
}

/** Adds an empty package to the repository. */
export async function publish(host: Machine, name: string, version: number, architecture = 'all', ...more: string[]) {
  const file = `${name}_${version}_${architecture}`
  const fields = [`Package: ${name}`, `Version: ${version}`, `Architecture: ${architecture}`, ...more]
  writeLines(host, `${REPOSITORY}/${file}/DEBIAN/control`, [...fields, 'Maintainer: root', 'Description: empty'])
  await host.run(
    `cd ${REPOSITORY}`,
    `dpkg-deb -Znone --build ${file}`,
    `cat ${file}/DEBIAN/control >>Packages`,
    `printf 'Filename: %s\\nSize: %s\\nSHA256: %.64s\\n\\n' ${file}.deb $(stat -c %s ${file}.deb) "$(sha256sum ${file}.deb)" >>Packages`
  )
}

const at = ({ name }: SmallUnit, version: number): Installation => ({
  ...NOTHING,
  packages: { [name]: String(version) }
})

/** Publishes versions 1 and 2, and takes over a unit that has version 1. @param more fields of version 2 */
async function takeOver(unit: SmallUnit, architectures = ['all'], ...more: string[]): Promise<void> {
  const { host, name } = unit
  const common = architectures.length > 1 ? ['Multi-Arch: same'] : []
  for (const architecture of architectures) {
    await publish(host, name, 1, architecture, ...common)
    await publish(host, name, 2, architecture, ...common, ...more)
  }
  await host.run('rm -f /var/lib/apt/lists/127*', 'apt-get update', `dpkg --install ${REPOSITORY}/${name}_1_*.deb`)
  await unit.create(SLEEPS)
  await unit.deploy(at(unit, 1))
}

/** Upgrades and rolls back, and asks dpkg after each step. */
async function goThereAndBack(unit: SmallUnit, architectures = ['all']): Promise<void> {
  for (const version of [2, 1]) {
    await unit.deploy(at(unit, version))
    const installed = await unit.host.run(`dpkg-query --show --showformat '\${Architecture}=\${Version} ' ${unit.name}`)
    assert.deepEqual(
      installed.split(' '),
      architectures.map((one) => `${one}=${version}`)
    )
    assert.equal(unit.managed.troubles.noRollback, undefined)
    assert.deepEqual(await unit.managed.findRestartReasons(at(unit, version)), [])
  }
}

let lockers = 0

/** Keeps a real apt-get busy. */
export async function whileLocked(host: Machine, use: () => Promise<void>): Promise<void> {
  const hook = `-o 'DPkg::Pre-Invoke::=systemd-notify --ready; sleep infinity'`
  // A package that was built a second time would no longer match its hash in apt's lists.
  const name = `other${++lockers}`
  await publish(host, name, 1)
  await host.run(
    `systemd-run --unit locker --collect -p Type=notify -p NotifyAccess=all apt-get install --yes ${hook} ${REPOSITORY}/${name}_1_all.deb`
  )
  await use().finally(() => host.run('systemctl stop locker'))
}

export const APT_CASES: Readonly<Record<string, UnitCase>> = {
  'An installation with a new dependency sends no request to the repository': async (unit) => {
    const { host } = unit
    await publish(host, 'dependency', 1)
    await takeOver(unit, ['all'], 'Depends: dependency')
    const next = await unit.stage(at(unit, 2))
    const requests = await host.run('apt-get clean', `cat ${REPOSITORY}.log`)
    assert.match(requests, /dependency_1_all.deb/)
    await unit.switchTo(next)
    assert.equal(await host.run(`cat ${REPOSITORY}.log`), requests)
    assert.equal(await host.run('apt-mark showauto dependency'), 'dependency')
  },

  "dpkg's lock postpones an upgrade, also if it is taken during the stop": async (unit) => {
    await takeOver(unit)
    const next = await unit.stage(at(unit, 2))
    await whileLocked(unit.host, async () => {
      await assert.rejects(unit.stage(at(unit, 2)), /apt-get \(process \d+\) holds the lock of dpkg/)
      await assert.rejects(unit.switchTo(next), /holds the lock of dpkg/)
      await unit.deploy(at(unit, 1))
    })
    await goThereAndBack(unit)
  },

  "Another program's unfinished installation is found before the stop": async (unit) => {
    await takeOver(unit)
    await publish(unit.host, 'unfinished', 1)
    await unit.host.run(`dpkg --unpack ${REPOSITORY}/unfinished_1_all.deb`)
    const staged = unit.stage(at(unit, 2)).finally(() => unit.host.run('dpkg --configure --pending'))
    await assert.rejects(staged, /not finished installing unfinished/)
  },

  'A package that is installed for two architectures changes in both': async (unit) => {
    const architectures = [await unit.host.run('dpkg --print-architecture'), 'i386']
    await takeOver(unit, architectures)
    await goThereAndBack(unit, architectures)
  },

  'A package of a foreign architecture keeps that architecture': async (unit) => {
    await publish(unit.host, unit.name, 2, await unit.host.run('dpkg --print-architecture'))
    await takeOver(unit, ['i386'])
    await goThereAndBack(unit, ['i386'])
  },

  'An exact version overrides a pin, as it does for apt, but not a hold': async (unit) => {
    const { host, name } = unit
    await takeOver(unit)
    const pin = (version: number, priority: number) =>
      `Package: ${name}\nPin: version ${version}\nPin-Priority: ${priority}\n`
    writeLines(host, `etc/apt/preferences.d/${name}`, [pin(1, 1001), pin(2, -1)])
    assert.match(await host.run(`apt-get install --simulate ${name}=2`), /^Inst /m)
    await goThereAndBack(unit)
    await host.run(`apt-mark hold ${name}`)
    await assert.rejects(unit.stage(at(unit, 2)), /held/i)
  },

  'A unit that something starts just before the installation is restarted': async (unit) => {
    await takeOver(unit)
    const file = `/etc/apt/apt.conf.d/${unit.name}`
    writeLines(unit.host, file, [`DPkg::Pre-Invoke { "systemctl start ${unit.name}"; };`])
    await goThereAndBack(unit).finally(() => unit.host.run(`rm ${file}`))
  },

  'A package that was installed under a running server needs a restart': async (unit) => {
    await takeOver(unit)
    await unit.host.run(`dpkg --install ${REPOSITORY}/${unit.name}_2_all.deb`)
    assert.match((await unit.managed.findRestartReasons(at(unit, 2))).join(), /was installed after/)
    await unit.host.run(`systemctl restart ${unit.name}`)
    assert.deepEqual(await unit.managed.findRestartReasons(at(unit, 2)), [])
  }
}
