/**
 * `scripts/hosts --on systemd`: small units and packages on one host. A real peer takes a unit through faulty versions. The other
 * cases use the host's agent directly, which is much cheaper.
 */
import assert from 'node:assert/strict'
import { mkdir, writeFile } from 'node:fs/promises'
import { delimiter, join } from 'node:path'
import { RemoteHost } from '../../../node/platform/hosts/remote-host.ts'
import { APT_CASES, publish, startRepository, whileLocked } from './apt-cases.ts'
import type { Machine } from './machine.ts'
import type { Order } from './site.ts'
import { OUTER_SOCKET, SLEEPS, SmallUnit, UNIT, until, writeLines, writeSmallVersion } from './small-unit.ts'
import { failsWith, prints, SshHosts } from './ssh-hosts.ts'
import { SYSTEMD_CASES } from './systemd-cases.ts'
import { Checks } from './verdict.ts'

const DROP_IN = `/etc/systemd/system/${UNIT}.d/zz.conf`
const DEPLOY = 'timeout 600 upstart deploy small'

export class SystemdRun {
  readonly #hosts: SshHosts
  readonly #host: Machine
  readonly #archive: string
  readonly #checks: Checks
  readonly #isJson: boolean

  constructor(directory: string, { image, json }: Order, say: (line: string) => void) {
    this.#archive = join(directory, 'fleet/upstart-peer.tar.gz')
    this.#checks = new Checks(say)
    this.#isJson = json
    this.#hosts = new SshHosts(directory, ['db-1'], image, say)
    this.#host = this.#hosts.machines[0]!
    // `RemoteHost` has to use the operator's ssh.
    process.env['PATH'] = `${join(directory, 'bin')}${delimiter}${process.env['PATH']}`
  }

  /** @returns whether every case passed @throws Error if a command of the operator fails */
  async run(): Promise<boolean> {
    await this.#hosts.boot()
    await startRepository(this.#host)
    await this.#findPorts()
    await this.#takeOver()
    await this.#rollBackCrashes()
    await this.#waitForHost()
    await this.#runCases()
    return this.#checks.conclude({ on: 'systemd', json: this.#isJson })
  }

  logs(): Promise<string> {
    return this.#hosts.logs()
  }

  /** The main process of haproxy does not listen, and the unit of ZooKeeper's init script has no main process. */
  async #findPorts(): Promise<void> {
    const host = this.#host
    const listen = (port: number): string => `/usr/bin/python3 -m http.server --bind 127.0.0.1 ${port}`
    writeLines(host, 'etc/systemd/system/worker.service', [
      '[Service]',
      `ExecStart=/bin/sh -c "${listen(8101)} & wait"`
    ])
    writeLines(host, 'etc/init.d/script', ['#!/bin/sh', `[ $1 != start ] || setsid --fork ${listen(8102)}`], 0o755)
    await host.run('systemctl daemon-reload', 'systemctl start worker script')
    await until(async () => (await host.run("ss -Hltn '( sport = 8101 or sport = 8102 )' | wc -l")) === '2')
    for (const [unit, port] of Object.entries({ worker: 8101, script: 8102 })) {
      const { ports } = await new RemoteHost('root@db-1').inspectUnit(`${unit}.service`)
      this.#checks.note(ports.join() === String(port), `The ports of ${unit}.service are found: ${ports}`)
    }
  }

  async #takeOver(): Promise<void> {
    const service = ['[Service]', SLEEPS, 'DynamicUser=yes', 'Restart=on-failure', 'RestartSec=10ms']
    writeLines(this.#host, `etc/systemd/system/${UNIT}`, ['[Unit]', 'StartLimitIntervalSec=0', ...service])
    writeLines(this.#host, 'etc/systemd/system/upstart-agent.socket.d/outer.conf', [
      '[Socket]',
      `ListenStream=${OUTER_SOCKET}`
    ])
    await this.#host.run(`systemctl start ${UNIT}`)
    writeLines(this.#host, 'etc/sudoers.d/backup', ['backup ALL=NOPASSWD: ALL'], 0o440)
    await this.#writeVersion(1, {})
    const add = `upstart host add root@db-1 --group db --manage ${UNIT} --package small --archive ${this.#archive} --for 10m`
    await this.#hosts.type('Take over a unit with a dynamic user', [
      'upstart fleet new shop',
      failsWith(add, 'DynamicUser=yes'),
      failsWith(`${add} --hook-user backup`, 'can become root'),
      prints(`${add} --hook-user daemon 2>&1`, 'db-1 has joined'),
      DEPLOY
    ])
  }

  async #rollBackCrashes(): Promise<void> {
    for (const [version, code] of [
      [2, 0],
      [4, 1]
    ] as const) {
      await this.#writeProgram(version, `sleep 1; exit ${code}`)
      await this.#hosts.type(`Roll back a version that exits with ${code}`, [
        // A lone member has no minimum ready time, so `deploy` may finish before the exit.
        `${DEPLOY} || true`,
        `timeout 300 sh -c 'until ssh root@db-1 journalctl -u upstart-peer | grep "ObjectFailing.*version ${version}"; do sleep 3; done'`,
        'upstart undo',
        `timeout 600 upstart wait ${version + 1}`,
        prints(`ssh root@db-1 systemctl status ${UNIT}`, '/bin/sleep infinity')
      ])
    }
  }

  async #waitForHost(): Promise<void> {
    const host = this.#host
    const leavesServerAlone = async (title: string, commands: string[]): Promise<void> => {
      const readRun = () => host.run(`systemctl show --property InvocationID,ActiveState ${UNIT}`)
      const before = await readRun()
      await this.#hosts.type(title, commands)
      assert.equal(await readRun(), before)
    }
    writeLines(host, DROP_IN, ['[Service]', 'ExecStart=', SLEEPS])
    await this.#writeProgram(6, 'exec sleep infinity')
    await leavesServerAlone('A later drop-in overrides the command', [failsWith(DEPLOY, 'zz.conf')])
    await this.#hosts.type('Retry without it', [
      `ssh root@db-1 rm ${DROP_IN}`,
      'upstart retry 6',
      'upstart wait 6 --for 10m'
    ])
    await publish(host, 'small', 1)
    await this.#writeVersion(7, { packages: { small: '1' } })
    await whileLocked(host, () =>
      leavesServerAlone("Another program holds dpkg's lock", [
        failsWith(`${DEPLOY} --verbose --for 15s`, 'is accepted'),
        `timeout 300 sh -c 'until upstart status | grep -A1 "apt-get (process"; do sleep 3; done'`
      ])
    )
    await this.#hosts.type('The upgrade resumes by itself', ['upstart wait 7 --for 10m'])
  }

  async #runCases(): Promise<void> {
    await this.#host.run('systemctl stop upstart-peer')
    for (const [at, [title, run]] of Object.entries({ ...SYSTEMD_CASES, ...APT_CASES }).entries()) {
      const unit = new SmallUnit(this.#host, `case${at}`)
      const failure = await run(unit).catch((error: Error) => error)
      unit.managed.close()
      this.#checks.note(failure === undefined, failure === undefined ? title : `${title}\n${failure.stack}`)
    }
  }

  async #writeProgram(version: number, script: string): Promise<void> {
    const directory = await this.#writeVersion(version, { directory: './service', command: ['./server'] })
    await mkdir(join(directory, 'service'))
    await writeFile(join(directory, 'service/server'), `#!/bin/sh\n${script}\n`, { mode: 0o755 })
  }

  #writeVersion(version: number, fields: object): Promise<string> {
    return writeSmallVersion(this.#hosts.home, version, fields)
  }
}
