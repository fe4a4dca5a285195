import assert from 'node:assert/strict'
import { execFileSync, spawnSync } from 'node:child_process'
import { chownSync, existsSync, mkdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { hostFindings } from '../../../../node/cli/doctor/host-checks.ts'
import { ownerFindings } from '../../../../node/cli/doctor/owner-checks.ts'
import { refuseMissingDisk } from '../../../../node/cli/upstart-peer/missing-disk.ts'
import { diskSource } from '../../../../node/peer/daemon/reports/own-sources.ts'
import { LiveFleet, until } from '../../../harness/fleet.ts'
import { smallDisk } from '../store/small-disk.ts'

const DAEMON = join(import.meta.dirname, '../../../../node/bin/upstart-peer.js')
const NOBODY = 65534

/** Starts a command as systemd does after a crash, with a stored socket, and prints the first notification. */
const SYSTEMD = `
import os, socket, subprocess, sys
listener = socket.create_server(('127.0.0.1', 0))
manager = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
manager.bind(sys.argv[1])
manager.settimeout(60)
variables = dict(os.environ, NOTIFY_SOCKET=sys.argv[1], LISTEN_FDS='1', LISTEN_FDNAMES='127.0.0.1%3A80')
peer = subprocess.Popen(['sh', '-c', 'LISTEN_PID=$$ exec "$@"', 'sh', *sys.argv[2:]], env=variables, pass_fds=[listener.fileno()])
print(manager.recv(4096).decode())
manager.recv(4096)
sys.exit(peer.wait())
`

describe("troubles with a peer's disk", function () {
  this.timeout(180_000)
  const fleet = LiveFleet.ofEachTest()
  const at = (...names: string[]): string => join(fleet.directory, ...names)

  it('a disk without inodes or a read-only disk is named, and is not also called fine or full', async function () {
    const disk = smallDisk(4096, 100)
    if (disk === undefined) return this.skip() // lacks: the right to mount
    const { directory } = disk
    const source = diskSource(directory)
    const problems = () => [...source()].map(({ kind, severity }) => `${severity} ${kind}`)
    const findings = async () =>
      (await hostFindings(directory)).flatMap(({ about, grade, text }) =>
        /disk|sync/.test(about) ? `${grade} ${text}` : []
      )
    try {
      assert.deepEqual(problems(), [])
      for (let file = 0; file < 100; file++) writeFileSync(join(directory, `${file}`), '')
      assert.deepEqual(
        [problems(), await findings()],
        [['bad inodes'], ['bad 0 of 101 inodes are free, and every new file needs one']]
      )
      for (let file = 0; file < 100; file++) rmSync(join(directory, `${file}`))
      execFileSync('mount', ['-o', 'remount,ro', directory])
      assert.deepEqual(
        [problems(), await findings()],
        [['bad read-only'], [`bad the disk that holds ${directory} is read-only`]]
      )
    } finally {
      disk.remove()
    }
  })

  it('a data file that belongs to root is named, and the suggested command repairs it', async function () {
    if (process.getuid?.() !== 0) return this.skip() // lacks: root
    mkdirSync(at('data/objects'), { recursive: true, mode: 0o700 })
    for (const name of ['data', 'data/objects']) chownSync(at(name), NOBODY, NOBODY)
    for (const name of ['objects/shop.db', 'notes.txt']) writeFileSync(at('data', name), '', { mode: 0o644 })
    symlinkSync(at('data/notes.txt'), at('data/objects/link'))
    const { grade, text, remedy } = (await hostFindings(at('data'))).find(({ about }) => about === 'owner')!
    assert.deepEqual([grade, text.split(', so ')[0]], ['bad', `${at('data/objects/shop.db')} belongs to root`])
    const [program, ...args] = remedy![0]!.steps[0]!.command!.argv
    execFileSync(program!, args)
    assert.deepEqual(ownerFindings(at('data')), [])
  })

  it('a ticket or the mark of the unit forbids a fresh start, but not one with a key or a restored copy', () => {
    const check = (data: string) => refuseMissingDisk({ data: at(data), ticket: at('ticket') }, at('peer.yaml'))
    for (const path of ['keyed/peer.key', 'restoring/restored']) mkdirSync(at(path), { recursive: true })
    for (const evidence of ['ticket', 'peer.yaml.started']) {
      check('empty')
      writeFileSync(at(evidence), '')
      assert.throws(() => check('empty'), { name: 'Usage' })
      for (const data of ['keyed', 'restoring']) check(data)
      rmSync(at(evidence))
    }
  })

  it('a peer without its disk creates nothing, and makes systemd close its listeners @long', function () {
    if (['python3', 'systemd-notify'].some((one) => spawnSync(one, ['--version']).status !== 0)) return this.skip() // lacks: libsystemd, or Python to stand for systemd
    writeFileSync(at('ticket'), '')
    const peer = [
      process.execPath,
      DAEMON,
      '--data',
      at('disk/data'),
      '--root',
      at('root.json'),
      '--ticket',
      at('ticket')
    ]
    const { status, stdout, stderr } = spawnSync('python3', ['-c', SYSTEMD, at('notify'), ...peer], {
      encoding: 'utf8'
    })
    assert.match(spawnSync(peer[0]!, [...peer.slice(1), '--peer-id'], { encoding: 'utf8' }).stderr, /disk mounted/)
    assert.match(stderr, /^upstart-peer: .*Is its disk mounted\?.*\n$/)
    assert.deepEqual([status, stdout, existsSync(at('disk'))], [1, 'FDSTOREREMOVE=1\nFDNAME=127.0.0.1%3A80\n', false])
  })

  it('a peer whose file system has become read-only tells its neighbour why it exits @long', async function () {
    const run = (script: string) => spawnSync('sh', ['-ec', script], { cwd: fleet.directory }).status
    if (
      run(
        'truncate -s 1G image; mkfs.ext4 -q image; mkdir sick; mount -o loop,errors=remount-ro image sick; chmod 700 sick'
      ) !== 0
    )
      return this.skip() // lacks: the right to mount a loop device
    try {
      const other = await fleet.embed('other', 'g0', { reportIntervalMs: 200 })
      const sick = await fleet.spawn('sick', 'g1', other.addresses())
      await until('they know each other', () =>
        other.status().peers.some(({ self, reportsAll }) => !self && reportsAll)
      )
      assert.equal(run('echo test > /sys/fs/ext4/$(basename $(findmnt -no SOURCE sick))/trigger_fs_error'), 0)
      const client = await fleet.client(other.addresses())
      await client.injectStatement(fleet.statement({ what: 'roster', group: 'g1', number: 1, members: [sick.peer] }))
      await until('it has exited', () => sick.process.exitCode === 1)
      const find = (wanted: string) => other.status().fleetProblems!.find(({ kind }) => kind === wanted)
      await until('it is missed', () => find('unreachable') !== undefined, 120_000)
      assert.match(find('exited')!.text, /has exited: its disk is read-only/)
      assert.match(find('unreachable')!.fix, /^on the host of .*, check the system log for disk errors/)
      await until('the history has the cause', () =>
        readFileSync(at('other/history.json'), 'utf8').includes('has exited (its disk')
      )
    } finally {
      run('umount --lazy sick')
    }
  })
})
