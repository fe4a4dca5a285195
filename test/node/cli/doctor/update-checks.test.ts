/** Updates that have not taken effect, and programs that restart servers by themselves. */
import assert from 'node:assert/strict'
import { existsSync, mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { findRebootNeed } from '../../../../node/base/os/reboot-need.ts'
import { LOCAL_SYSTEM } from '../../../../node/base/os/system-query.ts'
import { type CheckedHost, updateFindings } from '../../../../node/cli/doctor/update-checks.ts'
import type { Status } from '../../../../node/peer/status/report/status.ts'
import { describeRebootNeeds } from '../../../../node/peer/status/report/turns.ts'

const UNIT = 'db@15-main.service'

describe('the need for updates', () => {
  let host: CheckedHost
  function write(path: string, text = '', flag = 'a'): void {
    mkdirSync(dirname(join(host.root, path)), { recursive: true })
    writeFileSync(join(host.root, path), text, { mode: 0o644, flag })
  }
  const troubles = () => updateFindings(host).filter(({ grade }) => grade !== 'good')
  const advisedLines = () => troubles().map(({ mend }) => `${mend!.slice(mend!.indexOf(': ') + 2)}\n`)

  beforeEach(() => {
    const root = mkdtempSync(join(tmpdir(), 'updates-'))
    const query: CheckedHost['query'] = (words) =>
      words[0] === 'apt-mark'
        ? { output: 'held' }
        : LOCAL_SYSTEM.query(['env', `APT_CONFIG=${root}/apt.conf`, ...words])
    const boot = { root, kernel: '6.1.0-9-cloud-amd64', at: Number.POSITIVE_INFINITY }
    host = { root, query, boot, owner: process.getuid!(), isRoot: true }
    for (const path of ['etc/systemd/system/upstart-peer.service', 'proc/uptime']) write(path)
    write('etc/upstart-agent.json', JSON.stringify({ [UNIT]: { packages: ['db++1.5', 'held'] } }))
  })
  afterEach(() => rmSync(host.root, { recursive: true }))

  it('a newer or replaced kernel of the same flavour needs a reboot, except in a container', () => {
    for (const kernel of ['8-cloud-amd64', '9-cloud-amd64', '11-rt-amd64', '12-cloud-amd64.dpkg-new'])
      write(`boot/vmlinuz-6.1.0-${kernel}`)
    assert.deepEqual(troubles(), [])
    assert.match(findRebootNeed({ ...host.boot, at: 1 })!, /replaced after the boot/)
    write('boot/vmlinuz-6.1.0-10-cloud-amd64')
    assert.match(troubles()[0]!.text, /kernel 6.1.0-10-cloud-amd64 is installed/)
    write('run/systemd/container')
    assert.deepEqual(troubles(), [])
    write('run/reboot-required')
    assert.match(troubles()[0]!.text, /reboot-required/)
  })

  it('the status names the hosts that need a reboot', () => {
    const peers = [
      { peer: 'one', name: 'a', rebootNeed: 'of this' },
      { name: 'b' },
      { name: 'c', rebootNeed: 'of this', turn: {} }
    ]
    assert.deepEqual(describeRebootNeeds({ peers } as Status), [
      'note: a …one needs a reboot, because of this; run: upstart host patch'
    ])
    Object.assign(peers[1]!, { patch: { timer: { isSecurity: true, mayReboot: false } } })
    assert.match(describeRebootNeeds({ peers } as Status)[0]!, /upstart host patch --security$/)
  })

  it('replaced libraries and archives are named, but temporary files are not', () => {
    const mapped = [
      'r-xp /usr/lib/libssl.so.3.dpkg-new',
      'rw-s /dev/zero',
      'r-xp /tmp/jna1.so',
      'r-xp /opt/search/tmp/jna4711.tmp',
      'r-xp /usr/share/search/tmp/libnetty64123.so',
      'rw-s /usr/local/var/ib7'
    ]
    write('usr/lib/libssl.so.3')
    write('var/lib/dpkg/info/liblog-java.list', '/usr/share/java/log-1.3.1.jar\n/usr/share/search/tmp\n')
    write('proc/7/cgroup', `0::/system.slice/system-db.slice/${UNIT}/worker\n`)
    write('proc/7/maps', mapped.map((one) => `1-2 ${one.replace(' ', ' 0 fe:00 9    ')} (deleted)\n`).join(''))
    mkdirSync(join(host.root, 'proc/7/fd'))
    symlinkSync('/usr/share/java/log-1.2.jar (deleted)', join(host.root, 'proc/7/fd/4'))
    assert.match(
      troubles()[0]!.text,
      /^db@15-main.service still uses the replaced \/usr\/lib\/libssl.so.3(,| and) \S+log-1.2.jar$/
    )
  })

  it('a package that is half configured is named', () => {
    write('var/lib/dpkg/status', 'Package: fine\nStatus: install ok installed\n\n')
    assert.deepEqual(troubles(), [])
    write('var/lib/dpkg/status', 'Package: sample\nStatus: install ok half-configured\n\n')
    assert.match(troubles()[0]!.text, /^dpkg has not finished installing sample,/)
  })

  it('what cannot be read is reported as unchecked', () => {
    write('etc/upstart-agent.json', ',')
    const [trouble, ...others] = troubles()
    assert.match(trouble!.text, /^the managed units could not be checked: .* syntax error at line 1/)
    assert.deepEqual(others, [])
  })

  it('the keys that the agent ignores are named', () => {
    rmSync(join(host.root, 'etc/upstart-agent.json'))
    write('etc/upstart-agent.json', JSON.stringify({ [UNIT]: { packages: [], owner: 'ops' }, redis: { packages: [] } }))
    assert.deepEqual(
      troubles().map(({ text }) => text),
      ['the agent ignores "owner", "redis" in /etc/upstart-agent.json']
    )
  })

  it('the printed settings end the warnings about unattended-upgrades', function () {
    if (!existsSync('/usr/bin/apt-config')) this.skip() // lacks: apt
    write('usr/bin/unattended-upgrade')
    write('apt.conf', `Dir::Etc "${host.root}/etc/apt";\nUnattended-Upgrade::Automatic-Reboot "true";\n`)
    assert.deepEqual(troubles(), [])
    write('apt.conf', 'APT::Periodic::Unattended-Upgrade "1";\n')
    assert.match(
      troubles()
        .map(({ text }) => text)
        .join(),
      /may update db\+\+1.5, and so restart db@15.*may reboot/
    )
    write('apt.conf', advisedLines().join(''))
    assert.deepEqual(troubles(), [])
  })

  it('the printed setting ends the warning about needrestart, and so does its list mode', function () {
    if (!existsSync('/usr/bin/perl')) this.skip() // lacks: perl
    const file = 'etc/needrestart/needrestart.conf'
    write('usr/sbin/needrestart')
    write(file, '$nrconf{override_rc} = { qr(^dbus) => 0 };\n')
    assert.match(troubles()[0]!.text, /may restart db@15-main.service, upstart-peer.service/)
    write(file, advisedLines().join(''))
    assert.deepEqual(troubles(), [])
    write(file, "$nrconf{restart} = 'l';\n", 'w')
    assert.deepEqual(troubles(), [])
  })
})
