/** One Debian host: systemd in a container with a disk, a network and control groups of its own. */
import { type ChildProcess, execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import { createWriteStream, existsSync, readFileSync } from 'node:fs'
import { mkdir, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { promisify } from 'node:util'

const run = promisify(execFile)
/** Where systemd keeps its control groups: in one hierarchy, or in two on machines that have the first version, too. */
const GROUPS = existsSync('/sys/fs/cgroup/unified')
  ? ['/sys/fs/cgroup/systemd', '/sys/fs/cgroup/unified']
  : ['/sys/fs/cgroup']
/** systemd-nspawn ends with it when its host wants to start again. */
const REBOOTS = 133
/** A boot includes the start of the peer and of every server, on a machine that may be busy. */
const BOOT_MS = 180_000
const LOOK_MS = 100
const RESUME_MS = 1000

export interface MachineInit {
  name: string
  /** With the length of its network: 203.0.113.1/24. */
  address: string
  /** Of this machine alone. */
  directory: string
  /** Of an image, the topmost first. */
  layers: readonly string[]
  /** Name of the bridge. */
  network: string
  /** Below which it gets control groups of its own, in each hierarchy that systemd uses. */
  group: string
  /** The directories of this machine that the host sees, each as `SOURCE:TARGET`. */
  binds?: readonly string[]
}

export class Machine {
  readonly name: string
  /** Without the length of the network. */
  readonly address: string
  /** Its file system, as seen from here. */
  readonly disk: string
  readonly #init: MachineInit
  #container: ChildProcess | undefined
  #boots = 0
  /** Settles when the host is up after its last reboot. A host starts again whoever has rebooted it. */
  #rebooted: Promise<void> | undefined

  constructor(init: MachineInit) {
    this.#init = init
    this.name = init.name
    this.address = init.address.replace(/\/\d+$/, '')
    this.disk = join(init.directory, 'disk')
  }

  async boot(): Promise<void> {
    const { name, address, network } = this.#init
    await this.#mountNewDisk()
    await shell(
      `ip netns add ${name}`,
      `ip link add ${name} type veth peer name eth0 netns ${name}`,
      `ip link set ${name} master ${network} up`,
      `ip -n ${name} address add ${address} dev eth0`,
      `ip -n ${name} link set eth0 up`,
      `ip -n ${name} link set lo up`
    )
    await this.#start()
  }

  /** Runs commands there, until one fails, as root would type them at home. @throws Error with what they say */
  async run(...commands: readonly string[]): Promise<string> {
    const args = ['--all', `--target=${this.#first()}`, 'env', '-i', 'HOME=/root', 'TERM=dumb', 'bash', '--login', '-e']
    const running = run('nsenter', [...args, '-c', ['cd', ...commands].join('\n')], { maxBuffer: 2 ** 26 })
    // A shutdown suspends all processes before it kills them, and nsenter then suspends itself too. The shutdown would wait for
    // ever for nsenter to collect its child.
    const resuming = setInterval(() => running.child.kill('SIGCONT'), RESUME_MS)
    try {
      return (await running).stdout.trim()
    } catch (error) {
      const { stdout, stderr } = error as { stdout?: string; stderr?: string }
      throw new Error(`${this.name}: ${commands.join('; ')}: ${stderr || stdout || (error as Error).message}`)
    } finally {
      clearInterval(resuming)
    }
  }

  /** As while a network gives it none yet. */
  async withoutAddress(use: () => Promise<void>): Promise<void> {
    const { name, address } = this.#init
    await shell(`ip -n ${name} address del ${address} dev eth0`)
    await use()
    await shell(`ip -n ${name} address add ${address} dev eth0`)
  }

  /** Resolves when all its services have started again. */
  async reboot(): Promise<void> {
    const ended = once(this.#container!, 'exit')
    // The connection may end before the command does.
    await this.run('systemctl reboot --no-block')
    const [code] = await ended
    if (code !== REBOOTS) throw new Error(`${this.name} did not reboot: systemd-nspawn exited with code ${code}`)
    await this.#rebooted
  }

  async powerOff(): Promise<void> {
    const ended = once(this.#container!, 'exit')
    // systemd-nspawn turns this signal into an orderly shutdown.
    this.#container!.kill('SIGTERM')
    await ended
  }

  /** Boots from a disk that has only the image. The host keeps its name, its address and the rules of its firewall. */
  async replaceDisk(): Promise<void> {
    await this.powerOff()
    await run('umount', [this.disk])
    await this.#mountNewDisk()
    await this.#start()
  }

  async #mountNewDisk(): Promise<void> {
    const { name, directory, layers } = this.#init
    const changes = join(directory, 'changes')
    const work = join(directory, 'work')
    await rm(changes, { recursive: true, force: true })
    for (const one of [this.disk, changes, work]) await mkdir(one, { recursive: true })
    const options = `lowerdir=${layers.join(':')},upperdir=${changes},workdir=${work}`
    await run('mount', ['-t', 'overlay', 'overlay', '-o', options, this.disk])
    await writeFile(join(this.disk, 'etc/hostname'), `${name}\n`)
  }

  async #start(): Promise<void> {
    const { name, directory, group, binds = [] } = this.#init
    const own = groupsOf(group).map((one) => join(one, name))
    for (const one of own) await mkdir(one, { recursive: true })
    const enter = own.map((one) => `echo 0 > ${one}/cgroup.procs`)
    const flags = ['--quiet', '--register=no', '--keep-unit', '--boot', `--machine=${name}`, `--directory=${this.disk}`]
    const container = [...flags, ...binds.map((one) => `--bind=${one}`), `--network-namespace-path=/run/netns/${name}`]
    const script = [...enter, `exec systemd-nspawn ${container.join(' ')}`].join('\n')
    this.#container = spawn('sh', ['-e', '-c', script], { stdio: ['ignore', 'pipe', 'pipe'] })
    this.#container.once('exit', (code) => {
      if (code === REBOOTS) this.#rebooted = this.#start()
    })
    this.#boots += 1
    const log = createWriteStream(join(directory, `boot-${this.#boots}.log`))
    for (const stream of [this.#container.stdout!, this.#container.stderr!]) stream.pipe(log, { end: false })
    const bound = performance.now() + BOOT_MS
    while (!(await this.#isUp())) {
      if (performance.now() > bound) throw new Error(`${name} did not boot within ${BOOT_MS / 1000} s`)
      await delay(LOOK_MS)
    }
  }

  /** Whether systemd has started everything. */
  async #isUp(): Promise<boolean> {
    if (this.#container!.exitCode !== null) throw new Error(`${this.name}: systemd-nspawn exited`)
    try {
      return /^(running|degraded)$/.test(await this.run('systemctl is-system-running || true'))
    } catch {
      // Its first process is not there yet, or does not answer.
      return false
    }
  }

  /** Its systemd, as numbered here. @throws Error before there is one */
  #first(): string {
    const { pid } = this.#container!
    const [first] = readFileSync(`/proc/${pid}/task/${pid}/children`, 'utf8').split(' ')
    if (first === '') throw new Error(`${this.name} is down`)
    return first!
  }
}

export const groupsOf = (name: string): string[] => GROUPS.map((one) => join(one, name))

/** Runs commands until one fails. @returns what they print @throws Error with what they say */
export async function shell(...commands: readonly string[]): Promise<string> {
  const { stdout } = await run('sh', ['-e', '-c', commands.join('\n')], { maxBuffer: 2 ** 26 })
  return stdout.trim()
}
