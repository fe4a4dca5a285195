/**
 * The default run of `scripts/hosts`: an operator types the commands of docs/tasks/hosts.md and of the pages that follow it, and
 * reaches the hosts by ssh. The hosts have nothing but Debian. From version 1 until the last change of settings, an HTTP client
 * sends writes to the listener that the manual has opened, and records which of them were acknowledged.
 */
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { LedgerWriter } from './ledger-writer.ts'
import { commandsUnder, type Order } from './site.ts'
import { eventually, lacks, prints, SshHosts } from './ssh-hosts.ts'
import { formatVerdict } from './verdict.ts'

/** The hosts of the page. The last two are used later than the others. */
const HOSTS = ['shop-1', 'shop-2', 'shop-3', 'shop-4', 'shop-5']
const ROOT = join(import.meta.dirname, '../../..')
const MOST_COMMANDS = 6
const WRITES_MS = 60_000
const DATA = '/var/lib/upstart-peer/data'

const refuses = (command: string, name: string): string => prints(`! ${command} --json`, `"name":"${name}"`)

/** curl exits with 7 if the connection is refused. */
const isRefused = (url: string): string => `test "$(curl --silent --max-time 5 ${url}; echo $?)" = 7`
const startedAt = (host: string): string =>
  `ssh root@${host} systemctl show --value --property InvocationID upstart-peer`

const listenerScript = (): string[] => [
  `before=$(${startedAt('shop-1')})`,
  ...commandsUnder('Open a listener'),
  `test "$(${startedAt('shop-1')})" = "$before"`,
  "ssh root@shop-1 'test -s /var/backups/upstart-peer/*day/backup.json'",
  prints('ssh root@shop-1 upstart status', 'all 3 peers run version 1'),
  'ssh root@shop-1 upstart logs Cart --no-follow'
]

/** The other commands of that section are for a dead disk, which the scenario `manual` follows. */
const moveCommands = (): string[] => commandsUnder('Replace a host').slice(0, 1)

/** A part of the run during which the client writes. */
interface Phase {
  title: string
  commands: string[]
  /** Whether every request has to succeed. */
  isSeamless?: boolean
}

/** What happens while the client writes, after version 2. */
const maintenance = (): Phase[] => [
  { title: 'Keys', commands: commandsUnder('Keys') },
  {
    title: 'Renew tickets',
    commands: [...commandsUnder('Renew tickets'), `ssh root@shop-3 test -s ${DATA}/delivered.ticket`]
  },
  {
    title: 'Replace a host',
    commands: [
      // The restore fails, because the new host has a file in place of the data directory.
      `ssh root@shop-4 'mkdir /var/lib/upstart-peer && touch ${DATA}'`,
      ...moveCommands().map((command) => prints(`! ${command} 2>&1`, 'the peer runs on shop-3 again')),
      `ssh root@shop-4 rm ${DATA}`,
      ...moveCommands(),
      ...moveCommands(),
      isRefused('http://shop-3:8080/'),
      "ssh root@shop-3 '! systemctl start upstart-peer && systemctl stop upstart-peer'",
      lacks('ssh root@shop-4 upstart status --json', 'was restored from a backup'),
      lacks('ssh root@shop-2 cat /etc/upstart-peer/peer.yaml', 'shop-3'),
      'upstart host update shop-1 --archive .upstart/upstart-peer-*.tar.gz'
    ]
  },
  {
    title: 'Update upstart-peer',
    isSeamless: true,
    commands: [
      // The commit is part of the release, so this variable makes the command build and install a different one.
      ...commandsUnder('Update upstart-peer').map((command) => `UPSTART_COMMIT=00000000 ${command}`),
      `test "$(upstart status --json | grep -o '"release":"[^"]*+00000000"' | wc -l)" -eq 4`,
      prints('upstart host update --archive .upstart/upstart-peer-*.tar.gz', 'shop-2 already runs')
    ]
  },
  {
    title: 'Change settings, and monitor the fleet',
    isSeamless: true,
    commands: [
      ...commandsUnder('Change settings, and monitor the fleet'),
      'curl --fail --silent --show-error http://shop-4:7070/readyz'
    ]
  }
]

const PORT_80 = `curl --fail --silent --show-error --max-time 60 --data '["ann"]' http://shop-2/call/Cart/get`

const AFTERWARDS: Record<string, () => string[]> = {
  'A privileged port, a crash and a stop': () => [
    'upstart host set shop-2 gateway+=Cart@1=0.0.0.0:80',
    PORT_80,
    'ssh root@shop-2 systemctl kill --kill-whom=main --signal=KILL upstart-peer',
    PORT_80,
    'ssh root@shop-2 systemctl stop upstart-peer',
    ...['http://shop-2/', 'http://shop-2:8080/'].map(isRefused),
    prints('ssh root@shop-2 systemctl show --property ActiveState upstart-peer', '=inactive'),
    'ssh root@shop-2 systemctl start upstart-peer',
    PORT_80,
    prints('upstart host set gateway=Cart@1=0.0.0.0:8080', 'no peer was restarted'),
    `for _ in $(seq 100); do ${isRefused('http://shop-2/')} && break; sleep 0.2; done`,
    isRefused('http://shop-2/')
  ],
  'The pipeline': () => commandsUnder('Separate jobs'),
  'A lost disk': () => [
    "upstart call Cart put ann 'apples of shop-4' --at 1 --host shop-4",
    "ssh root@shop-4 'systemctl is-enabled upstart-peer-backup.timer && systemctl start upstart-peer-backup'",
    "ssh root@shop-4 'tar -c -C /var/backups/upstart-peer/$(LC_ALL=C date +%A) .' | (mkdir saved && tar -x -C saved)",
    "ssh root@shop-4 'systemctl stop upstart-peer && sh /opt/upstart-peer/install --remove && rm -r /var/lib/upstart-peer /etc/upstart-peer'",
    refuses('upstart host replace shop-4 root@shop-4', 'Unreachable'),
    'upstart host replace shop-4 root@shop-4 --backup saved',
    prints('upstart call Cart get ann --at 1 --host shop-4', 'apples of shop-4'),
    // Another peer warns that writes were lost, until the operator does what the warning says.
    ...eventually('ssh root@shop-1 upstart status', 'was restored from a backup'),
    lacks('ssh root@shop-4 upstart status --verbose', 'none known'),
    `ssh root@shop-4 rm ${DATA}/restored.json`
  ],
  'Add and remove hosts': () => [
    ...commandsUnder('Add and remove hosts'),
    ...commandsUnder('Add and remove hosts'),
    prints('upstart renew', '3 of 3 members'),
    'upstart wait 3 --for 5m',
    ...eventually('upstart status', 'all 3 peers run version 3'),
    "upstart call Cart put ann 'apples of shop-5' --at 1 --host shop-5"
  ],
  'Migrating away': () => [
    ...commandsUnder('Uninstall'),
    prints('ssh root@shop-4 cat /srv/shop/Cart/entries.jsonl', 'apples of shop-4'),
    "ssh root@shop-4 'test ! -e /opt/upstart-peer && ! systemctl cat upstart-peer 2>/dev/null'"
  ],
  'Lost root keys, with Ansible': newFleetScript
}

/** Between its two commands the page sends its reader to the other page again, here for one host. */
function newFleetScript(): string[] {
  const commands = commandsUnder('Lost root keys')
  const second = commands.findLastIndex((one) => one.startsWith('ssh '))
  const setup = commandsUnder('With Ansible', { DEPLOY: join(ROOT, 'scripts/deploy'), HOST: 'shop-5' })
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
  readonly #say: (line: string) => void
  readonly #hosts: SshHosts
  readonly #isJson: boolean

  constructor(directory: string, { image, json }: Order, say: (line: string) => void) {
    this.#say = say
    this.#isJson = json
    this.#hosts = new SshHosts(directory, HOSTS, image, say)
  }

  /** @returns whether no acknowledged write was lost @throws Error if a command fails */
  async run(): Promise<boolean> {
    const hosts = this.#hosts
    await hosts.boot()
    const first = commandsUnder('Six commands')
    if (first.length > MOST_COMMANDS)
      throw new Error(
        `docs/tasks/hosts.md needs ${first.length} commands to reach version 2, but the limit is ${MOST_COMMANDS}`
      )
    const serving = first.findIndex((command) => command.startsWith('upstart deploy')) + 1
    await hosts.type('Setup and version 1', first.slice(0, serving))
    await hosts.type('Open a listener', listenerScript())
    const writer = await LedgerWriter.start(join(hosts.home, 'upstart-fleet.yaml'))
    const phases = [
      {
        title: 'Version 2',
        commands: [...first.slice(serving), prints('upstart status', 'all 3 peers run version 2')]
      },
      ...maintenance()
    ]
    await this.#awaitWrites(writer)
    const seamless: string[] = []
    for (const phase of phases) seamless.push(...(await this.#runPhase(phase, writer)))
    const { acknowledged, failed, lost } = await writer.finish()
    const verdict = [
      `${first.length} commands set up three hosts and upgraded them to version 2`,
      `${lost.length} of ${acknowledged} acknowledged writes were lost; ${failed} other writes failed`,
      ...seamless
    ]
    this.#say(`\n${verdict.join('\n')}`)
    if (lost.length > 0) throw new Error(`lost writes: ${lost.slice(0, 20).join(', ')}`)
    for (const [title, commands] of Object.entries(AFTERWARDS)) await hosts.type(title, commands())
    this.#say(`\n${formatVerdict(true)}\n${verdict.join('\n')}`)
    if (this.#isJson)
      this.#say(
        JSON.stringify({ held: true, on: 'production', commands: first.length, acknowledged, failed, lostWrites: 0 })
      )
    return true
  }

  logs(): Promise<string> {
    return this.#hosts.logs()
  }

  /** @returns a line for the verdict, if no request was allowed to fail */
  async #runPhase({ title, commands, isSeamless }: Phase, writer: LedgerWriter): Promise<string[]> {
    const acknowledged = writer.acknowledged
    const failed = writer.failures.length
    await this.#hosts.type(title, commands)
    await this.#awaitWrites(writer)
    const failures = writer.failures.slice(failed)
    const line = `${failures.length} of ${writer.acknowledged - acknowledged + failures.length} requests failed during "${title}"`
    this.#say(line)
    if (isSeamless !== true) return []
    if (failures.length > 0) throw new Error(`${formatVerdict(false)}: ${line}:\n${failures.slice(0, 20).join('\n')}`)
    return [line]
  }

  /** Without this, a client that can no longer reach a peer would have nothing to lose there. */
  async #awaitWrites(writer: LedgerWriter): Promise<void> {
    const before = writer.acknowledged
    for (const end = performance.now() + WRITES_MS; writer.leastSince(before) === 0; await delay(100))
      if (performance.now() > end) throw new Error(`a peer has stopped acknowledging writes: ${writer.failures.at(-1)}`)
  }
}
