/**
 * `scripts/hosts --on manual`: follows the pages that a small team reads in its first year, in sequence and on the same two hosts.
 * Each page starts from what the earlier ones have left. The hosts limit ssh connections, and a command may open one to each.
 * A command that `upstart` prints is pasted as it is, except for its blanks.
 */
import { readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { blocksUnder, commandsOf, isAsShown, readPage } from '../../docs/pages.ts'
import { type Machine, shell } from './machine.ts'
import { commandsUnder, type Order } from './site.ts'
import { SshHosts } from './ssh-hosts.ts'
import { limitSsh, MOST_AT_ONCE, takeSshCounts } from './ssh-limit.ts'
import { waitFor } from './unit-servers.ts'
import { Checks } from './verdict.ts'

const ROOT = join(import.meta.dirname, '../../..')
const HOSTS = ['web-1', 'web-2']
const SITE = 'shop.example.com'
const SECRETS = '/etc/upstart-peer/notes.env'
const BACKUPS = '/var/backups/upstart-peer'
const COPIES = '/srv/backups/web-1'
const COPYING = 'Copy backups off the host'
/** The exit code of curl for a connection that is refused. */
const REFUSED = '7'
const SSH_FAILED = 255
const VISIT_MS = 200

/** Returns the first command in an output that begins with these words. */
function findPrinted(output: string, words: string): string {
  const [command] = new RegExp(`${words} [^;\\r\\n]*`).exec(output) ?? []
  if (command === undefined) throw new Error(`the output offers no "${words}"`)
  return command
}

export class ManualRun {
  readonly #directory: string
  readonly #order: Order
  readonly #hosts: SshHosts
  readonly #checks: Checks
  #page = ''

  constructor(directory: string, order: Order, say: (line: string) => void) {
    this.#directory = directory
    this.#order = order
    this.#checks = new Checks(say)
    this.#hosts = new SshHosts(directory, HOSTS, order.image, say)
  }

  /** @returns whether every check passed @throws Error if a command fails */
  async run(): Promise<boolean> {
    await this.#setUp()
    await this.#deployFirst()
    await this.#addTls()
    await this.#addStaging()
    await this.#copyBackups()
    await this.#loseDisk()
    await this.#reboot()
    await this.#exceedLimit()
    return this.#checks.conclude(this.#order)
  }

  logs(): Promise<string> {
    return this.#hosts.logs()
  }

  get #first(): Machine {
    return this.#hosts.machines[0]!
  }

  #note(hasPassed: boolean, text: string): void {
    this.#checks.note(hasPassed, `${this.#page}: ${text}`)
  }

  #onAll(command: string): Promise<string[]> {
    return Promise.all(this.#hosts.machines.map((one) => one.run(command)))
  }

  /** Runs a command in the operator's shell, and checks the ssh connections that it has opened. @returns its output */
  async #type(command: string, exitCode = 0): Promise<string> {
    const file = join(this.#directory, 'output')
    // These hosts and their operator reach no registry. The scenario `production` tests that `host add` builds the archive.
    const installs = /^upstart host (add|replace) /.test(command)
    const archive = installs ? ` --archive ${this.#directory}/fleet/upstart-peer.tar.gz` : ''
    await this.#hosts.type(this.#page, [
      `code=0; { ${command}${archive}; } 2>&1 | tee ${file} || code=$?; test $code = ${exitCode}`
    ])
    const attempts = (await Promise.all(this.#hosts.machines.map(takeSshCounts))).map((one) => one.attempts)
    const most = Math.max(...attempts)
    if (most > 0) this.#note(most === 1, `"${command}" opened ${attempts.join(' and ')} ssh connections`)
    return await readFile(file, 'utf8')
  }

  async #setUp(): Promise<void> {
    await this.#hosts.boot()
    // The pages run rsync over ssh, so their reader has an ordinary login.
    await this.#hosts.simplifyLogins()
    for (const machine of this.#hosts.machines) await limitSsh(machine)
    await shell(
      `cp -r ${ROOT}/examples/notes/. ${this.#hosts.home}`,
      `mkdir ${this.#directory}/srv`,
      `mount --bind ${this.#directory}/srv /srv`
    )
  }

  async #deployFirst(): Promise<void> {
    this.#page = 'The first deployment'
    const guide = readPage('docs/guides/http-service.md')
    const blocks = ['Create the fleet', 'Deploy the first release'].flatMap((title) => blocksUnder(guide, title))
    for (const { command, output } of blocks.flatMap(commandsOf))
      if (!isAsShown(output, await this.#type(command)))
        this.#note(false, `the output of "${command}" is not what the guide shows`)
  }

  /** Sends a request through nginx. @param flags further flags of curl */
  #askSite({ address }: Machine, flags = ''): Promise<string> {
    const target = `--cacert ${this.#directory}/fullchain.pem --resolve ${SITE}:443:${address} https://${SITE}/`
    return shell(`curl --silent --noproxy '*' --max-time 120 ${flags} ${target}`)
  }

  /** Visits a host's site while the commands run. @returns the status of each response */
  async #visitDuring(machine: Machine, commands: readonly string[]): Promise<string[]> {
    const statuses: string[] = []
    let isTyping = true
    const type = async (): Promise<void> => {
      for (const command of commands) await this.#type(command)
      isTyping = false
    }
    const visit = async (): Promise<void> => {
      for (; isTyping; await delay(VISIT_MS))
        statuses.push(await this.#askSite(machine, "--output /dev/null --write-out '%{http_code}'"))
    }
    await Promise.all([type(), visit()])
    return statuses
  }

  #askPlainPort({ name }: Machine): Promise<string> {
    return shell(`curl --silent --noproxy '*' --max-time 10 --output /dev/null http://${name}:8080/ || echo $?`)
  }

  async #addTls(): Promise<void> {
    this.#page = 'TLS'
    const readState = async (): Promise<string> => {
      const command = 'systemctl show --property InvocationID upstart-peer; cat /etc/upstart-peer/peer.yaml'
      return (await this.#onAll(command)).join()
    }
    const before = await readState()
    const refusal = await this.#type('upstart host set web-1 proxy+=Notes=127.0.0.1:8080', 2)
    this.#note((await readState()) === before, 'an overlapping listener changed no setting, and restarted no peer')
    await this.#type(findPrinted(refusal, 'upstart host set'))
    const ports = await Promise.all(this.#hosts.machines.map((one) => this.#askPlainPort(one)))
    this.#note(ports[0] === REFUSED && ports[1] === '', 'the printed command closed the plain port, only on web-1')

    const files = `-keyout ${this.#directory}/privkey.pem -out ${this.#directory}/fullchain.pem`
    await shell(`openssl req -x509 -newkey ed25519 -nodes -subj /CN=${SITE} ${files}`)
    for (const machine of this.#hosts.machines) await this.#setUpNginx(machine)
    const statuses = await this.#visitDuring(this.#hosts.machines[1]!, commandsUnder('Put nginx in front of a peer'))
    const counts = [...Map.groupBy(statuses, String)].map(([status, { length }]) => `${length} times ${status}`)
    const isServed = statuses.every((one) => one === '200')
    this.#note(isServed, `the visitors of web-2 got ${counts.join(', ')}`)
    for (const machine of this.#hosts.machines) {
      this.#note((await this.#askSite(machine)).includes('"text"'), `${machine.name} serves its notes over HTTPS`)
      this.#note((await this.#askPlainPort(machine)) === REFUSED, `the plain port of ${machine.name} is closed`)
    }
  }

  async #setUpNginx(machine: Machine): Promise<void> {
    const [site] = blocksUnder(readPage('docs/tasks/clients.md'), 'Put nginx in front of a peer')
    await shell(`install -D -t ${machine.disk}/etc/ssl/shop ${this.#directory}/*.pem`)
    await writeFile(join(machine.disk, 'etc/nginx/conf.d/shop.conf'), site!.text)
    await machine.run(
      'mkdir -p /var/www/shop',
      'echo Back soon. > /var/www/shop/outage.html',
      'systemctl enable --now nginx'
    )
  }

  async #addStaging(): Promise<void> {
    this.#page = 'Staging'
    const preparation = [
      `echo 'secrets: { file: ${SECRETS}, names: [TOKEN] }' >> upstart-service.yaml`,
      "echo '*.env' >> .gitignore; echo TOKEN=of-production > production.env; echo TOKEN=of-staging > staging.env",
      "git add . && git commit -qm 'Add a secret'",
      'upstart secrets production.env'
    ]
    for (const command of preparation) await this.#type(command)
    const [creation, ...commands] = commandsUnder('Promote a version from staging to production')
    await this.#type(creation!)
    const refusal = await this.#type(commands[0]!, 1)
    await this.#type(findPrinted(refusal, 'upstart secrets').replace('FILE', 'staging.env'))
    const secrets = await this.#onAll(`cat ${SECRETS}`)
    const isUntouched = secrets.every((one) => one.includes('of-production'))
    this.#note(isUntouched, 'the command that was printed for staging left the secrets of production alone')
    for (const command of commands) await this.#type(command)
    const status = await this.#type('upstart status')
    this.#note(status.includes('all 2 peers run version 2'), 'production runs the release of staging')
    await this.#type('upstart fleet stop --context staging/upstart-fleet.yaml')
  }

  async #copyBackups(): Promise<void> {
    this.#page = 'Backups to another machine'
    const [script] = blocksUnder(readPage('docs/tasks/backups.md'), COPYING)
    await writeFile(join(this.#directory, 'bin/copy-backups'), script!.text, { mode: 0o755 })
    // The backup that `host add` has made becomes that of an earlier day.
    await this.#first.run(`mv ${BACKUPS}/*day ${BACKUPS}/$(LC_ALL=C date --date '2 days ago' +%A)`)
    await this.#askSite(this.#first, "--data 'before the backup'")
    await this.#first.run('systemctl start upstart-peer-backup')
    for (const command of commandsUnder(COPYING)) await this.#type(command)
  }

  async #loseDisk(): Promise<void> {
    this.#page = 'A dead disk'
    const copy = await shell(`realpath ${COPIES}/latest`)
    const days = (await shell(`ls -t ${copy}`)).split('\n')
    const readCopy = (): Promise<string> => shell(`tar --sort=name -c -C ${copy} . | sha256sum`)
    const before = await readCopy()
    await this.#hosts.reinstall(this.#first)
    await this.#setUpNginx(this.#first)
    const shown = commandsUnder('Replace a host')
    const commands = shown
      .slice(shown.findIndex((one) => one.includes('--backup')))
      .map((command) => command.replace('root@', 'admin@').replaceAll('shop-3', 'web-1').replace('Monday', days[0]!))
    // ssh still knows the host key of the old disk.
    const [, login] = /run "(ssh [^"]+)"/.exec(await this.#type(commands[0]!, 1)) ?? []
    await this.#type(findPrinted(await this.#type(login!, SSH_FAILED), 'ssh-keygen'))
    for (const command of commands) await this.#type(command)
    await waitFor('the restored notes', async () => (await this.#askSite(this.#first)).includes('before the backup'))
    this.#note((await this.#askPlainPort(this.#first)) === REFUSED, 'web-1 serves its notes again, and only over HTTPS')

    for (const command of commandsUnder(COPYING)) await this.#type(command)
    const now = (await shell(`ls ${COPIES}/latest/`)).split('\n')
    const isKept = days.length === 2 && now.length === 1 && (await readCopy()) === before
    this.#note(isKept, `the new host has ${now.length} backup, and the ${days.length} earlier copies are unchanged`)
  }

  async #reboot(): Promise<void> {
    this.#page = 'A reboot'
    await this.#hosts.type(this.#page, ['upstart host reboot web-2'])
    const { attempts, refusals } = await takeSshCounts(this.#hosts.machines[1]!)
    this.#note(attempts > 1 && refusals === 0, `the firewall refused ${refusals} of ${attempts} ssh connections`)
    const masters = await shell("pgrep --full '^ssh: .*mux' || true")
    this.#note(masters === '', 'no command has left an ssh master behind')
  }

  /** Without this, a firewall that admits everything would pass. */
  async #exceedLimit(): Promise<void> {
    this.#page = 'The limit'
    const knock = `bash -c ': < /dev/tcp/${this.#first.name}/22' 2>/dev/null || true`
    await takeSshCounts(this.#first)
    await shell(...Array<string>(2 * MOST_AT_ONCE).fill(knock))
    const { attempts, refusals } = await takeSshCounts(this.#first)
    this.#note(
      attempts - refusals === MOST_AT_ONCE,
      `the firewall refuses ${refusals} of ${attempts} connections in a row`
    )
  }
}
