/**
 * `scripts/hosts`: prepares the hosts' disk where there is a network, then runs everything else in namespaces of its own,
 * without a way out, which take all processes, mounts and links with them when they end.
 */

import { spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { existsSync } from 'node:fs'
import { copyFile, mkdtemp, readdir, rm, rmdir, symlink, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { basename, join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { buildHostArchive } from '../../../node/platform/hosts/host-archive.ts'
import { hasCode } from '../../../src/error-codes.ts'
import { OLDEST_SUPPORTED } from '../../../src/supported-releases.ts'
import { PREVIOUS } from '../../harness/frozen-release.ts'
import { writePackageFile } from '../release-fixtures/stored-archive.ts'
import { makeFleetDirectory } from './archive.ts'
import { buildFromHistory, OLD_RELEASES } from './history-archives.ts'
import { type Image, makeBareImage, makeImage } from './image.ts'
import { groupsOf, shell } from './machine.ts'
import { downloadPackages } from './packaged-services.ts'
import { makeArmTree, makePatchImage } from './patch-image.ts'
import { makeContainerImage } from './podman.ts'
import { REGION_PARTS, type RegionsOrder, runRegions } from './regions/run.ts'
import { BARE_PLACES, type Order, PLACES, type Place } from './site.ts'
import {
  makeClusterImage,
  makeDatabaseImage,
  makePatroniImage,
  makeRedmineImage,
  makeUnitImage,
  makeWebImage
} from './unit-image.ts'

const USAGE = `scripts/hosts: runs the manual's commands on Debian hosts with systemd, which it creates on this machine

  --on PLACE   the scenario to run (default: production)
      production   Set up three hosts and upgrade them to version 2 with six commands. Under load, renew the tickets,
                   replace a host and update the release. Then run the manual's other commands for such a fleet.
      applications Send secrets to an application on two hosts, also faulty ones and with a host down. Run tasks
                   with a pipe, a terminal and a cut connection, release while root has the database open, and
                   roll back without writing unchanged files.
      manual       Follow the manual's pages in sequence on two hosts that limit ssh connections: the first deployment,
                   TLS, staging, backups to another machine, and a dead disk. Paste the commands that are printed.
      database     Rehearse three faulty migrations and a good one on two hosts that share PostgreSQL.
      redmine      Release and roll back Redmine on two hosts that share MariaDB and a volume. Replace a host, boot it
                   without the mount, and remove the service. Both hosts must serve every attachment.
      volumes      Replace the disk and the directory of a volume, and follow the advice of "status". Then boot the
                   host without the disk.
      maintenance  Under load, replace the certificate of an etcd cluster, reboot all hosts, maintain two hosts at the
                   same moment, and change a setting. At most one member may be down at a time.
      units        Upgrade Redis, PostgreSQL and NATS under Debian's own units, with kills and reboots at each step.
                   Then kill, update and remove the peers, which must not disturb the servers.
      recipes      Run the hooks in examples/recipes against Redis, PostgreSQL and NATS, without any peers.
      galera       Under load, upgrade MariaDB Galera with six commands and its unedited recipe, and roll it back.
      zookeeper    Do the same with ZooKeeper.
      locked       Upgrade Galera, and lock the account of its hook. The cluster must keep its quorum under maintain,
                   restart, undo and a corrected version.
      patroni      Under load, take over, upgrade and patch PostgreSQL under Patroni, with etcd on the same hosts.
                   Each leader may hand over only once.
      systemd      Try small units and packages on one host: exits, hardening, drop-ins, dpkg's lock, pins and more.
      update       Install one host with upstart-peer 0.10.0, and run "host update". Its managed unit, its patch timer,
                   its secrets and its listener on port 80 must keep working.
      live-update  Under load and in the middle of a roll-out, update three hosts from the previous release. Return
                   one of them with "install --back". No call may fail.
      old-fleets   Build upstart-peer 0.6.0 and 0.10.0 from the git history. Their fleets must be refused, and both
                   ways forward must work.
      hosts        Install the hosts manually, as docs/tasks/installing.md describes. One host reboots during an upgrade.
      incidents    Run three hosts through a late IP address, a full log disk, a stolen key, a replaced disk,
                   and a switch to an earlier release and back.
      guide        Follow docs/guides/cluster.md: take over a Redis cluster, upgrade it, roll it back and patch its hosts.
      patches      Patch the hosts of a Redis cluster, lose an ssh connection, and kill dpkg.
      virtual      Do the same on emulated machines with a new kernel, and cut the power during dpkg.
      timers       Let the timers patch the hosts of a Redis cluster. Offer them a broken update, repair it, and
                   let them reboot the hosts.
      migration    Cut the power of an emulated machine during a migration, in which an ARM64 machine takes part.
      simulator    Upgrade three hosts with faults, and compare the order and times of events with a simulated fleet.
      regions      Upgrade 24 peers in three distant regions under load, and cut one region off for a minute. Then
                   compare the download times on three networks with the simulator. The hosts are network namespaces,
                   and missing packages are installed.
      containers   Run the peers in containers on one machine, each with a published port.
      pods         Run the pods of scripts/deploy/kubernetes.yaml, without a cluster.
      packages     Adopt, upgrade, roll back, export and return two services from Debian packages.
      services     Adopt the services of one host, undo the adoption, adopt them again, then upgrade and export them.
  --only PART  run only one part of the scenario "regions": upgrade, continents, branches or satellite
  --peers N    number of peers, from 3 to 6 (default 3)
  --keys N     number of keys written before the upgrade (default 500)
  --archive F  install the hosts from this output of "upstart host archive", instead of building one first
  --keep       leave the hosts running afterwards, so that you can examine them
  --json       print the result as JSON on the last line

The script must run as root, and lists any Debian packages that are missing. The first run downloads Debian and the npm
dependencies.
`
const LEAST = 3
const MOST = 6
const TOOLS = { mmdebstrap: 'mmdebstrap', nsenter: 'util-linux', ip: 'iproute2' }
const WITH_SSH = { 'systemd-nspawn': 'systemd-container', ssh: 'openssh-client' }
const WITH_EMULATOR = { ...WITH_SSH, debugfs: 'e2fsprogs', 'qemu-system-x86_64': 'qemu-system-x86' }
const TOOLS_FOR: Readonly<Record<Place, Readonly<Record<string, string>>>> = {
  hosts: { 'systemd-nspawn': 'systemd-container' },
  production: { 'systemd-nspawn': 'systemd-container', ssh: 'openssh-client', 'ansible-playbook': 'ansible-core' },
  maintenance: { 'systemd-nspawn': 'systemd-container', ssh: 'openssh-client', openssl: 'openssl' },
  applications: { ...WITH_SSH, script: 'bsdutils' },
  database: WITH_SSH,
  redmine: WITH_SSH,
  volumes: WITH_SSH,
  units: WITH_SSH,
  systemd: WITH_SSH,
  update: WITH_SSH,
  'live-update': WITH_SSH,
  'old-fleets': { ...WITH_SSH, git: 'git', curl: 'curl' },
  recipes: WITH_SSH,
  galera: WITH_SSH,
  zookeeper: WITH_SSH,
  locked: WITH_SSH,
  patroni: WITH_SSH,
  guide: WITH_SSH,
  manual: { ...WITH_SSH, iptables: 'iptables', rsync: 'rsync', openssl: 'openssl', git: 'git', curl: 'curl' },
  incidents: { 'systemd-nspawn': 'systemd-container' },
  packages: { 'systemd-nspawn': 'systemd-container' },
  patches: { 'systemd-nspawn': 'systemd-container', ssh: 'openssh-client' },
  timers: WITH_SSH,
  virtual: WITH_EMULATOR,
  migration: { ...WITH_EMULATOR, cpio: 'cpio', 'qemu-system-aarch64': 'qemu-system-arm' },
  services: { 'systemd-nspawn': 'systemd-container' },
  simulator: { 'systemd-nspawn': 'systemd-container' },
  containers: { podman: 'podman containernetworking-plugins iptables', runc: 'runc' },
  pods: { podman: 'podman containernetworking-plugins iptables', runc: 'runc', catatonit: 'catatonit' }
}
const RELEASES = join(import.meta.dirname, '../../fixtures/releases')
/** The scenarios that install the previous release in addition to this one. */
const WITH_PREVIOUS: readonly Place[] = ['incidents', 'update']
/** The commits of the releases that a scenario builds from the git history. */
const FROM_HISTORY: Readonly<Partial<Record<Place, Readonly<Record<string, string>>>>> = {
  'live-update': { [OLDEST_SUPPORTED.release]: OLDEST_SUPPORTED.commit },
  'old-fleets': { [OLDEST_SUPPORTED.release]: OLDEST_SUPPORTED.commit, ...OLD_RELEASES }
}
const BOUND_MS = 7_200_000
/** What was killed may take a moment to go. */
const END_MS = 10_000
const LOOK_MS = 50
/** Its first process is a shell, which waits for what others leave behind. */
const NAMESPACES = ['--mount', '--net', '--pid', '--fork', '--kill-child', '--mount-proc', '--propagation', 'private']

function readOptions(args: string[]): Omit<Order, 'image'> | RegionsOrder | null {
  const { values } = parseArgs({
    args,
    options: {
      on: { type: 'string', default: 'production' },
      only: { type: 'string' },
      peers: { type: 'string' },
      keys: { type: 'string', default: '500' },
      json: { type: 'boolean', default: false },
      keep: { type: 'boolean', default: false },
      archive: { type: 'string' },
      help: { type: 'boolean', short: 'h', default: false }
    }
  })
  if (values.help) return null
  const keys = Number(values.keys)
  if (!Number.isInteger(keys) || keys < 1 || keys > 100_000)
    throw new Error(`--keys ${values.keys}: expected a number from 1 to 100000`)
  if (values.on === 'regions') {
    const unused = (['peers', 'archive', 'keep'] as const).find((option) => values[option])
    if (unused !== undefined) throw new Error(`--${unused} does not apply to --on regions; omit it`)
    const parts = REGION_PARTS.filter((part) => part === (values.only ?? part))
    if (parts.length === 0) throw new Error(`--only ${values.only}: expected one of ${REGION_PARTS.join(', ')}`)
    return { on: values.on, parts, keys, json: values.json }
  }
  if (values.only !== undefined) throw new Error('--only applies only to --on regions; omit it')
  const on = PLACES.find((one) => one === values.on)
  if (on === undefined) throw new Error(`--on ${values.on}: expected one of ${PLACES.join(', ')}, regions`)
  const peers = Number(values.peers ?? LEAST)
  if (!Number.isInteger(peers) || peers < LEAST || peers > MOST)
    throw new Error(`--peers ${values.peers}: expected a number from ${LEAST} to ${MOST}`)
  return { on, peers, keys, json: values.json, keep: values.keep, archive: values.archive }
}

function checkMachine(on: Place): void {
  const lacking = Object.entries({ ...TOOLS, ...TOOLS_FOR[on] }).filter(
    ([tool]) => spawnSync(tool, ['--version']).error !== undefined
  )
  if (lacking.length === 0) return
  const packages = lacking.map(([, one]) => one).join(' ')
  throw new Error(`some packages are missing; install them with apt-get install --no-install-recommends ${packages}`)
}

/** Ends with the exit code of the run, or with 1 when it is interrupted or takes too long. */
async function inNamespaces(directory: string, keep: boolean): Promise<number> {
  const program = join(import.meta.dirname, 'run.ts')
  const shell = ['sh', '-c', '"$0" "$@"; exit $?', process.execPath, program, directory]
  const child = spawn('unshare', [...NAMESPACES, ...shell], { stdio: 'inherit' })
  if (keep)
    say(
      `to reach the hosts, run: nsenter --mount --net --pid=/proc/${child.pid}/ns/pid_for_children --target ${child.pid} env -C ${directory} PATH=${directory}/bin:"$PATH" bash`
    )
  const end = (reason: string): void => {
    process.stderr.write(`scripts/hosts: stopped by ${reason}\n`)
    child.kill('SIGKILL')
  }
  const timer = setTimeout(() => end(`its time limit of ${BOUND_MS / 60_000} minutes`), BOUND_MS)
  for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const) process.on(signal, end)
  const [code] = (await once(child, 'exit')) as [number | null]
  clearTimeout(timer)
  return code ?? 1
}

/** Control groups are no files: each goes once its last process has ended, the innermost first. */
async function removeGroup(path: string): Promise<void> {
  if (!existsSync(path)) return
  for (const one of await readdir(path, { withFileTypes: true }))
    if (one.isDirectory()) await removeGroup(join(path, one.name))
  for (const bound = performance.now() + END_MS; ; await delay(LOOK_MS)) {
    try {
      return await rmdir(path)
    } catch (error) {
      if (!hasCode(error, 'EBUSY') || performance.now() > bound) throw error
    }
  }
}

const say = (line: string): void => void process.stdout.write(`${line}\n`)

async function addServers(on: Place, debian: Image, say: (line: string) => void): Promise<Image> {
  if (['guide', 'patches', 'timers', 'virtual', 'migration'].includes(on)) return await makePatchImage(debian, say)
  if (['galera', 'zookeeper', 'locked'].includes(on)) return await makeClusterImage(debian, say)
  if (on === 'database') return await makeDatabaseImage(debian, say)
  if (on === 'manual') return await makeWebImage(debian, say)
  if (on === 'redmine') return await makeRedmineImage(debian, say)
  if (on === 'patroni') return await makePatroniImage(debian, say)
  return ['units', 'recipes'].includes(on) ? await makeUnitImage(debian, say) : debian
}

async function main(options: Omit<Order, 'image'> | RegionsOrder): Promise<number> {
  if (process.getuid?.() !== 0) throw new Error('only root can create hosts; run this script with sudo')
  if (options.on === 'regions') return (await runRegions(options, say)) ? 0 : 1
  checkMachine(options.on)
  const directory = await mkdtemp(join(tmpdir(), 'upstart-hosts-'))
  try {
    const isBare = BARE_PLACES.includes(options.on)
    const debian = isBare ? await makeBareImage(say) : await makeImage(directory, say)
    const image = await addServers(options.on, debian, say)
    if (options.on === 'migration') {
      await symlink(await makeArmTree(say), join(directory, 'arm-tree'))
      await buildHostArchive({ out: join(directory, 'arm.tar.gz'), architecture: 'arm64', say })
    }
    if (options.on === 'packages') {
      say('downloading the packages of two Debian releases')
      await downloadPackages(join(directory, 'packages'), image.bare[0]!)
    }
    if (options.on === 'maintenance') {
      say('downloading etcd')
      const unpacked = await shell(`${join(import.meta.dirname, '../../../scripts/servers')} etcd-3.4`)
      await copyFile(join(unpacked, 'usr/bin/etcd'), join(directory, 'etcd'))
    }
    if (WITH_PREVIOUS.includes(options.on)) {
      say('building the archive of the previous release')
      const packageFile = join(directory, 'earlier.tgz')
      writePackageFile(join(RELEASES, PREVIOUS), packageFile)
      await makeFleetDirectory(join(directory, 'earlier'), packageFile)
    }
    for (const [release, commit] of Object.entries(FROM_HISTORY[options.on] ?? {}))
      await symlink(await buildFromHistory(commit, say), join(directory, release))
    // In production, building the archive is part of what is tested.
    if (!['production', 'recipes', 'containers', 'pods'].includes(options.on)) {
      if (options.archive === undefined) say('building the archive')
      await makeFleetDirectory(directory, isBare ? undefined : image.package, options.archive)
    }
    if (options.on === 'containers' || options.on === 'pods') await makeContainerImage(directory, image, say)
    await writeFile(join(directory, 'order.json'), JSON.stringify({ ...options, image } satisfies Order))
    return await inNamespaces(directory, options.keep)
  } finally {
    for (const group of groupsOf(basename(directory))) await removeGroup(group)
    await rm(directory, { recursive: true, force: true, maxRetries: 5 })
  }
}

try {
  const options = readOptions(process.argv.slice(2))
  if (options === null) process.stdout.write(USAGE)
  process.exit(options === null ? 0 : await main(options))
} catch (error) {
  process.stderr.write(`scripts/hosts: ${(error as Error).message}\n`)
  process.exit(2)
}
