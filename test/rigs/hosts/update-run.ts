/**
 * `scripts/hosts --on update`: the previous release sets up a host, and this one updates it. Units and remote scripts name modules
 * by their paths (see scripts/released-paths.ts), so the scenario then checks each of those modules by its effect.
 */
import { mkdir, readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { OLDEST_SUPPORTED } from '../../../src/supported-releases.ts'
import { type Machine, shell } from './machine.ts'
import { publish, SECURITY, UPDATES } from './patch-image.ts'
import type { Order } from './site.ts'
import { SLEEPS, UNIT, until, writeLines, writeSmallVersion } from './small-unit.ts'
import { failsWith, lacks, SshHosts } from './ssh-hosts.ts'
import { Checks } from './verdict.ts'

const HOST = 'db-1'
const EARLIER = OLDEST_SUPPORTED.release
const ARCHIVE = 'fleet/upstart-peer.tar.gz'
const TIMER = 'upstart-autopatch'
const TIMER_MODULE = 'current/lib/node_modules/upstart-peer/dist/node/cli/local/patch-timer-main.js'
const SERVER = `require('node:http').createServer((_, response) => response.end(process.env.KEY)).listen(process.env.PORT)\n`

/** Returns a time for `--every` whose window is already open. */
function openWindow(): string {
  const now = new Date()
  return `${now.toUTCString().slice(0, 3)} ${now.toISOString().slice(11, 16)}`
}

export class UpdateRun {
  readonly #directory: string
  readonly #order: Order
  readonly #hosts: SshHosts
  readonly #host: Machine
  readonly #checks: Checks
  /** The `upstart` command of the earlier release. */
  readonly #earlier: string

  constructor(directory: string, order: Order, say: (line: string) => void) {
    this.#directory = directory
    this.#order = order
    this.#checks = new Checks(say)
    this.#hosts = new SshHosts(directory, [HOST], order.image, say)
    this.#host = this.#hosts.machines[0]!
    this.#earlier = join(directory, 'earlier/bin/upstart')
  }

  /** @returns whether every check passed @throws Error if a command fails */
  async run(): Promise<boolean> {
    await this.#prepareHost()
    await this.#installEarlier()
    await this.#update()
    await this.#startCold()
    await this.#upgradeUnit()
    await this.#runEarlierTimer()
    await this.#patch()
    await this.#checkSecrets()
    return this.#checks.conclude(this.#order)
  }

  async logs(): Promise<string> {
    const read = `journalctl --no-pager --lines 25 --unit ${TIMER} --unit 'upstart-agent@*'`
    return `${await this.#hosts.logs()}${await this.#host.run(read).catch(String)}\n`
  }

  /** The recipe names the package `small`. The other two packages are left to patches. */
  async #prepareHost(): Promise<void> {
    await this.#hosts.boot()
    writeLines(this.#host, `etc/systemd/system/${UNIT}`, ['[Service]', SLEEPS, 'User=daemon'])
    const sources = [SECURITY, UPDATES].map((path) => `deb [trusted=yes] copy:${path} ./`)
    writeLines(this.#host, 'etc/apt/sources.list', sources)
    await this.#host.run(
      ...publish(UPDATES, 'small', 1),
      ...publish(UPDATES, 'ordinary', 1),
      ...publish(SECURITY, 'urgent', 1),
      `dpkg --install ${SECURITY}/*.deb ${UPDATES}/*.deb`,
      ...publish(UPDATES, 'small', 2),
      ...publish(UPDATES, 'ordinary', 2),
      'apt-get update',
      `systemctl start ${UNIT}`
    )
  }

  async #installEarlier(): Promise<void> {
    const archive = join(this.#directory, 'earlier', ARCHIVE)
    await shell(`tar -xzf ${archive} -C ${this.#directory}/earlier`)
    await writeSmallVersion(this.#hosts.home, 1, { packages: { small: '1' } })
    await this.#writeApplication(['KEY'])
    const settings = `--manage ${UNIT} --package small --set proxy=Shop=0.0.0.0:80 --archive ${archive}`
    await this.#hosts.type(`Set up the host with upstart-peer ${EARLIER}`, [
      `${this.#earlier} fleet new shop`,
      `${this.#earlier} host add root@${HOST} ${settings} --for 10m`,
      `${this.#earlier} deploy small`,
      `echo KEY=first | ${this.#earlier} secrets - --service web`,
      `${this.#earlier} deploy web`,
      `${this.#earlier} host patch --security --every '${openWindow()}'`
    ])
    await this.#expectRelease('before the update', EARLIER)
    await this.#expectResponse('before the update', 'first')
  }

  async #update(): Promise<void> {
    const readState = () =>
      this.#host.run(`systemctl show --property InvocationID ${UNIT}`, `stat -c '%i %y' /etc/systemd/system/${TIMER}.*`)
    const before = await readState()
    await this.#hosts.type('Update the host', [`upstart host update --archive ${join(this.#directory, ARCHIVE)}`])
    const { version } = JSON.parse(await readFile(join(import.meta.dirname, '../../../package.json'), 'utf8'))
    await this.#expectRelease('after the update', version)
    this.#checks.note((await readState()) === before, `the update leaves ${UNIT} and the timer's units alone`)
    await this.#expectResponse('after the update', 'first')
  }

  /** systemd holds the socket across a restart, and ignores a failure of the program that binds it. Only a cold start tests that program. */
  async #startCold(): Promise<void> {
    await this.#host.run('systemctl stop upstart-peer')
    await this.#expect('the first unprivileged port', 'cat /proc/sys/net/ipv4/ip_unprivileged_port_start', '1024')
    await this.#expect('listeners on port 80 while the peer is stopped', 'ss -Hltn sport = 80 | wc -l', '0')
    await this.#host.run('systemctl start upstart-peer', 'upstart ready --for 5m')
    await this.#expectResponse('after a cold start', 'first')
  }

  async #upgradeUnit(): Promise<void> {
    const readRun = () =>
      this.#host.run(`systemctl is-active ${UNIT}`, `systemctl show --property InvocationID ${UNIT}`)
    const before = await readRun()
    await writeSmallVersion(this.#hosts.home, 3, { packages: { small: '2' } })
    await this.#hosts.type('Upgrade the unit', ['upstart deploy small'])
    this.#checks.note((await readRun()) !== before, `the agent restarts ${UNIT}`)
    await this.#expectPackages('after the upgrade', 'ordinary 1 small 2 urgent 1')
  }

  /** The time of the timer has passed, but its window is still open. A drop-in makes it elapse, so that nobody has to wait. */
  async #runEarlierTimer(): Promise<void> {
    writeLines(this.#host, `etc/systemd/system/${TIMER}.timer.d/now.conf`, ['[Timer]', 'OnActiveSec=1s'])
    const show = (property: string): string => `systemctl show --value --property ${property} ${TIMER}.service`
    const readExit = () => this.#host.run(show('ExecMainExitTimestampMonotonic'))
    const before = await readExit()
    await this.#host.run(
      ...publish(SECURITY, 'urgent', 2),
      'systemctl daemon-reload',
      `systemctl restart ${TIMER}.timer`
    )
    await until(async () => ![before, '0'].includes(await readExit()))
    await this.#expect(
      `the module that the timer of ${EARLIER} runs`,
      `${show('ExecStart')} | grep -o 'current/lib[^ ]*'`,
      TIMER_MODULE
    )
    await this.#expect(`the result of the timer of ${EARLIER}`, show('Result'), 'success')
    await this.#expectPackages("after the timer's run", 'ordinary 1 small 2 urgent 2')
    await this.#host.run(`rm -r /etc/systemd/system/${TIMER}.timer.d`, 'systemctl daemon-reload')
  }

  async #patch(): Promise<void> {
    await this.#host.run(...publish(SECURITY, 'urgent', 3))
    await this.#hosts.type('Install the security updates', ['upstart host patch --security'])
    await this.#expectPackages('after host patch --security', 'ordinary 1 small 2 urgent 3')
    await this.#hosts.type('Install all updates', ['upstart host patch'])
    await this.#expectPackages('after host patch', 'ordinary 2 small 2 urgent 3')
    await this.#hosts.type('Replace the timer', [`upstart host patch --every '${openWindow()}'`])
    await this.#host.run(...publish(UPDATES, 'ordinary', 3), `systemctl start --wait ${TIMER}.service`)
    await this.#expectPackages("after the new timer's run", 'ordinary 3 small 2 urgent 3')
  }

  /** Only the host's own release can tell which names its file lacks. */
  async #checkSecrets(): Promise<void> {
    await this.#writeApplication(['KEY', 'TOKEN'])
    await this.#hosts.type('Deploy a release that needs another secret', [
      failsWith('upstart deploy web', 'does not set TOKEN'),
      `printf 'KEY=second\\nTOKEN=new\\n' | upstart secrets - --service web`,
      lacks('upstart deploy web 2>&1', 'not checked on'),
      lacks('upstart status', 'BAD')
    ])
    await this.#expectResponse('with the new secrets', 'second')
  }

  async #writeApplication(secrets: readonly string[]): Promise<void> {
    const directory = join(this.#hosts.home, 'web')
    const service = [
      'name: Shop',
      'command: node server.cjs',
      'hosts: each',
      `secrets: { file: /etc/upstart-peer/shop.env, names: [${secrets.join(', ')}] }`
    ]
    await mkdir(directory, { recursive: true })
    await writeFile(join(directory, 'upstart-service.yaml'), `${service.join('\n')}\n`)
    await writeFile(join(directory, 'server.cjs'), SERVER)
  }

  async #expect(what: string, command: string, expected: string): Promise<void> {
    const found = await this.#host.run(command).catch(String)
    this.#checks.note(found === expected, `${what}: ${found}`)
  }

  /** The commit after the plus sign is ignored. */
  #expectRelease(when: string, release: string): Promise<void> {
    const read = `upstart status --json | python3 -c 'import json, sys; print(json.load(sys.stdin)["release"].split("+")[0])'`
    return this.#expect(`the peer's release ${when}`, read, release)
  }

  #expectResponse(when: string, secret: string): Promise<void> {
    return this.#expect(`the response on port 80 ${when}`, 'curl --silent --show-error --max-time 60 127.0.0.1', secret)
  }

  #expectPackages(when: string, versions: string): Promise<void> {
    return this.#expect(`the packages ${when}`, 'dpkg-query --show ordinary small urgent | xargs', versions)
  }
}
