/**
 * The default run of `scripts/hosts`: an operator types the commands of docs/production.md and docs/deciding.md, and reaches the hosts
 * by ssh. The hosts have nothing but Debian. From version 1 until the update of the release, a client records acknowledged writes.
 */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { chmod, mkdir, writeFile } from 'node:fs/promises'
import { basename, delimiter, dirname, join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { LedgerWriter } from './ledger-writer.ts'
import { Machine, shell } from './machine.ts'
import { BRIDGE, commandsUnder, type Order } from './site.ts'
import { formatVerdict } from './verdict.ts'

/** The hosts of the page. The last two are used later than the others. */
const HOSTS = ['shop-1', 'shop-2', 'shop-3', 'shop-4', 'shop-5']
const ROOT = join(import.meta.dirname, '../../..')
const MOST_COMMANDS = 6
const WRITES_MS = 60_000
const DATA = '/var/lib/upstart-peer/data'

const section = (title: string, values: Record<string, string> = {}): string[] =>
  commandsUnder(title, values, 'production')
/** The pages show no output, and `upstart status` exits with 0 whatever it says. */
const prints = (command: string, text: string): string =>
  `said=$(${command}) || { echo "$said"; exit 1; }; echo "$said"; grep -qF '${text}' <<<"$said"`
const refuses = (command: string, name: string): string => prints(`! ${command} --json`, `"name":"${name}"`)

/** What happens while the client writes, after version 2. */
const maintenanceOf = (earlierArchive: string): Record<string, string[]> => ({
  Keys: section('Keys'),
  'Renew tickets, with one host on an earlier release': [
    prints(`upstart host update shop-1 --archive ${earlierArchive}`, 'now runs release 0.1.0'),
    ...section('Renew tickets').map((command) => prints(`${command} 2>&1`, 'which it received over ssh')),
    `ssh root@shop-3 test -s ${DATA}/delivered.ticket`
  ],
  'Replace a host': [
    ...section('Replace a host'),
    ...section('Replace a host'),
    "ssh root@shop-3 '! systemctl start upstart-peer && systemctl stop upstart-peer'"
  ],
  // The commit is part of the release, so this variable makes the command build and install a different one.
  'Update upstart-peer': [
    ...section('Update upstart-peer').map((command) => `UPSTART_COMMIT=00000000 ${command}`),
    `test "$(upstart status --json | grep -o '"release":"[^"]*+00000000"' | wc -l)" -eq 4`,
    prints('upstart host update --archive .upstart/upstart-peer-*.tar.gz', 'shop-2 already runs')
  ]
})

const AFTERWARDS: Record<string, () => string[]> = {
  'Change settings, and monitor the fleet': () => [
    ...section('Change settings, and monitor the fleet'),
    'curl --fail --silent --show-error http://203.0.113.4:7070/readyz'
  ],
  'The pipeline': () => section('The pipeline'),
  'A lost disk': () => [
    "upstart call Cart put ann 'apples of shop-4' --at 1 --to shop-4",
    "ssh root@shop-4 'systemctl is-enabled upstart-peer-backup.timer && systemctl start upstart-peer-backup'",
    "ssh root@shop-4 'tar -c -C /var/backups/upstart-peer/$(LC_ALL=C date +%A) .' | (mkdir saved && tar -x -C saved)",
    "ssh root@shop-4 'systemctl stop upstart-peer && sh /opt/upstart-peer/install --remove && rm -r /var/lib/upstart-peer /etc/upstart-peer'",
    refuses('upstart host replace shop-4 root@shop-4', 'Unreachable'),
    'upstart host replace shop-4 root@shop-4 --backup saved',
    prints('upstart call Cart get ann --at 1 --to shop-4', 'apples of shop-4')
  ],
  'Add and remove hosts': () => [
    ...section('Add and remove hosts'),
    ...section('Add and remove hosts'),
    prints('upstart renew', '3 of 3 members'),
    'upstart wait 3 --for 5m',
    prints('upstart status', 'all 3 peers run version 3'),
    "upstart call Cart put ann 'apples of shop-5' --at 1 --to shop-5"
  ],
  'Migrating away': () => [
    ...commandsUnder('Migrating away', {}, 'deciding'),
    prints('ssh root@shop-4 cat /srv/shop/Cart/entries.jsonl', 'apples of shop-4'),
    "ssh root@shop-4 'test ! -e /opt/upstart-peer && ! systemctl cat upstart-peer 2>/dev/null'"
  ],
  'Lost root keys, with Ansible': newFleetScript
}

/** Between its two commands the page sends its reader to the other page again, here for one host. */
function newFleetScript(): string[] {
  const commands = commandsUnder('Lost root keys', {}, 'deciding')
  const second = commands.findLastIndex((one) => one.startsWith('ssh '))
  const setup = section('With Ansible', { DEPLOY: join(ROOT, 'scripts/deploy'), HOST: 'shop-5' })
  return [
    ...commands.slice(0, second),
    'mkdir ../next; cp -r shop ../next; cd ../next; rm shop/*.upgrade; cp shop/v1/upgrade.ts shop/v3',
    // `host add` has already run this command.
    ...setup.map((one) => one.replace('upstart host archive -o', 'cp ../shop/.upstart/upstart-peer-*.tar.gz')),
    prints(setup.find((one) => one.startsWith('ansible-playbook'))!, 'changed=0'),
    'upstart deploy shop/v3',
    ...commands.slice(second),
    prints('upstart call Cart get ann --at 1 --timeout 1m', 'apples of shop-5')
  ]
}

export class ProductionRun {
  readonly #directory: string
  readonly #say: (line: string) => void
  readonly #machines: readonly Machine[]
  readonly #isJson: boolean

  constructor(directory: string, { image, json }: Order, say: (line: string) => void) {
    this.#directory = directory
    this.#say = say
    this.#isJson = json
    this.#machines = HOSTS.map((name, at) => {
      const own = { name, address: `203.0.113.${at + 1}/24`, directory: join(directory, name) }
      return new Machine({ ...own, layers: image.bare, network: BRIDGE, group: basename(directory) })
    })
  }

  /** @returns whether no acknowledged write was lost @throws Error if a command fails */
  async run(): Promise<boolean> {
    await this.bootHosts()
    const first = section('Six commands')
    if (first.length > MOST_COMMANDS)
      throw new Error(
        `docs/production.md needs ${first.length} commands to reach version 2, but the limit is ${MOST_COMMANDS}`
      )
    const serving = first.findIndex((command) => command.startsWith('upstart deploy')) + 1
    await this.#type('Setup and version 1', first.slice(0, serving))
    const writer = await LedgerWriter.start(join(this.#directory, 'shop/upstart-fleet.yaml'))
    const phases = {
      'Version 2': [...first.slice(serving), prints('upstart status', 'all 3 peers run version 2')],
      ...maintenanceOf(join(this.#directory, 'earlier/fleet/upstart-peer.tar.gz'))
    }
    await this.#awaitWrites(writer)
    for (const [title, commands] of Object.entries(phases)) {
      await this.#type(title, commands)
      await this.#awaitWrites(writer)
    }
    const { acknowledged, failed, lost } = await writer.finish(2)
    const verdict = [
      `${first.length} commands set up three hosts and upgraded them to version 2`,
      `${lost.length} of ${acknowledged} acknowledged writes were lost; ${failed} other writes failed while their peer was down`
    ]
    this.#say(`\n${verdict.join('\n')}`)
    if (lost.length > 0) throw new Error(`lost writes: ${lost.slice(0, 20).join(', ')}`)
    for (const [title, commands] of Object.entries(AFTERWARDS)) await this.#type(title, commands())
    this.#say(`\n${formatVerdict(true)}\n${verdict.join('\n')}`)
    if (this.#isJson)
      this.#say(
        JSON.stringify({ held: true, on: 'production', commands: first.length, acknowledged, failed, lostWrites: 0 })
      )
    return true
  }

  async bootHosts(): Promise<void> {
    this.#say(`${HOSTS.length} hosts boot`)
    for (const machine of this.#machines) await machine.boot()
    await this.#connect()
    await mkdir(join(this.#directory, 'shop'))
  }

  /** Without this, a client that can no longer reach a peer would have nothing to lose there. */
  async #awaitWrites(writer: LedgerWriter): Promise<void> {
    const before = writer.acknowledged
    for (const end = performance.now() + WRITES_MS; writer.leastSince(before) === 0; await delay(100))
      if (performance.now() > end) throw new Error('a peer has stopped acknowledging writes')
  }

  async logs(): Promise<string> {
    const texts = this.#machines.map(async (one) => {
      const journal = await one.run('journalctl --no-pager --lines 20 --unit upstart-peer').catch(String)
      return `${one.name}:\n${journal}\n`
    })
    return (await Promise.all(texts)).join('')
  }

  /** Names, and a key by which the operator is root on all of them. */
  async #connect(): Promise<void> {
    const [ssh, bin] = [join(this.#directory, 'ssh'), join(this.#directory, 'bin')]
    await mkdir(ssh)
    await mkdir(bin)
    const names = this.#machines.map(({ name, address }) => `${address} ${name}\n`).join('')
    await writeFile(join(ssh, 'hosts'), `127.0.0.1 localhost\n${names}`)
    const config = `IdentityFile ${ssh}/key\nUserKnownHostsFile ${ssh}/known\nStrictHostKeyChecking accept-new\nLogLevel ERROR\n`
    await writeFile(join(ssh, 'config'), config)
    await shell(`ssh-keygen -q -t ed25519 -N '' -f ${ssh}/key`, `mount --bind ${ssh}/hosts /etc/hosts`)
    // The configuration of whoever runs this stays out of it.
    for (const program of ['ssh', 'scp']) {
      await writeFile(join(bin, program), `#!/bin/sh\nexec /usr/bin/${program} -F ${ssh}/config "$@"\n`)
      await chmod(join(bin, program), 0o755)
    }
    await Promise.all(
      this.#machines.map(async ({ disk }) => {
        await shell(
          `cp ${ssh}/hosts ${disk}/etc/hosts`,
          `install -D -m 0600 ${ssh}/key.pub ${disk}/root/.ssh/authorized_keys`
        )
      })
    )
  }

  /** @throws Error at the first command that fails */
  async #type(title: string, script: readonly string[]): Promise<void> {
    this.#say(`\n## ${title}`)
    const path = [
      join(this.#directory, 'bin'),
      join(ROOT, 'node_modules/.bin'),
      dirname(process.execPath),
      process.env['PATH']
    ].join(delimiter)
    const env = {
      ...process.env,
      PATH: path,
      LC_ALL: 'C.UTF-8',
      // npm takes the locked packages from its cache, which building the earlier release's archive has filled.
      npm_config_offline: 'true',
      ANSIBLE_SSH_EXECUTABLE: join(this.#directory, 'bin/ssh')
    }
    const child = spawn('bash', ['-e', '-o', 'pipefail', '-v', '-c', script.join('\n')], {
      cwd: join(this.#directory, 'shop'),
      env,
      stdio: ['ignore', 'inherit', 'inherit']
    })
    const [code] = (await once(child, 'exit')) as [number | null]
    if (code !== 0) throw new Error(`${formatVerdict(false)}: the last command under "${title}" failed`)
  }
}
