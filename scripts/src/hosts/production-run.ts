/**
 * `scripts/hosts --on production`: docs/production.md from its second step to its last, and then docs/deciding.md, typed by an operator who
 * reaches the hosts by ssh. These have nothing but Debian.
 */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { chmod, mkdir, writeFile } from 'node:fs/promises'
import { basename, delimiter, dirname, join } from 'node:path'
import { Machine, shell } from './machine.ts'
import { BRIDGE, commandsUnder, type Order, sectionsOf } from './site.ts'

/** Of the page; the last one is added later. */
const HOSTS = ['shop-1', 'shop-2', 'shop-3', 'shop-4']
const BIN = join(import.meta.dirname, '../../../node_modules/.bin')

const heading = (title: string): string => `echo; echo '## ${title.replaceAll("'", '’')}'`
/** The pages show no answers, and `upstart status` ends with 0 whatever it says. */
const prints = (command: string, text: string): string =>
  `said=$(${command}); echo "$said"; grep -qF '${text}' <<<"$said"`

function productionScript(): string[] {
  const [, ...steps] = sectionsOf('production').filter(({ commands }) => commands.length > 0)
  return [
    ...steps.flatMap(({ title, commands }) => [heading(title), ...commands]),
    heading('what the page has made'),
    prints('upstart status', 'nothing needs you: all 4 peers run version 2'),
    prints('upstart history', 'by ops'),
    prints('ansible-playbook -i shop-4, ansible/peers.yaml', 'changed=0'),
    'ssh root@shop-1 du -sm /opt/upstart-peer/current/',
    ...['shop-3', 'shop-4'].map((host) => `upstart call Cart put ann 'apples of ${host}' --at 1 --to ${host}`)
  ]
}

const wayOutScript = (): string[] => [
  heading('The way out'),
  ...commandsUnder('The way out', {}, 'deciding'),
  prints('ssh root@shop-3 cat /srv/shop/Cart/entries.jsonl', 'apples of shop-3'),
  "ssh root@shop-3 'test ! -e /opt/upstart-peer && ! systemctl cat upstart-peer 2>/dev/null'"
]

/** Between its two commands the page sends its reader through the other page again: here for one host. */
function newFleetScript(): string[] {
  const commands = commandsUnder('Lost root keys', {}, 'deciding')
  const second = commands.findLastIndex((one) => one.startsWith('ssh '))
  return [
    heading('Lost root keys'),
    ...commands.slice(0, second),
    'mkdir ../next; cp -r install upstart-peer.tar.gz *.deb ansible shop ../next; cd ../next',
    'unset UPSTART_PEER',
    ...commandsUnder('2. Keys, and the root of the fleet', {}, 'production').filter(
      (one) => one !== 'upstart root show'
    ),
    'ansible-playbook -i shop-4, ansible/peers.yaml',
    'export UPSTART_PEER=$(head -n 1 peers)',
    'cp shop/v1/upgrade.ts shop/v2',
    'upstart pack shop/v2 --sign anna --sign ben -o v1.upgrade',
    'upstart inject v1.upgrade',
    'upstart wait 1 --for 5m',
    ...commands.slice(second),
    prints('upstart call Cart get ann --at 1 --timeout 1m', 'apples of shop-4')
  ]
}

export class ProductionRun {
  readonly #directory: string
  readonly #say: (line: string) => void
  readonly #machines: readonly Machine[]

  constructor(directory: string, { image }: Order, say: (line: string) => void) {
    this.#directory = directory
    this.#say = say
    this.#machines = HOSTS.map((name, at) => {
      const own = { name, address: `203.0.113.${at + 1}/24`, directory: join(directory, name) }
      return new Machine({ ...own, layers: image.bare, network: BRIDGE, group: basename(directory) })
    })
  }

  /** @returns whether every command of the page succeeded */
  async run(): Promise<boolean> {
    this.#say(`${HOSTS.length} hosts boot`)
    await Promise.all(this.#machines.map((one) => one.boot()))
    await this.#connect()
    // Hosts without these two, and without a way to download them.
    await Promise.all(this.#machines.map((one) => one.run('dpkg --purge bubblewrap libatomic1')))
    const held = (await this.#type([...productionScript(), ...wayOutScript(), ...newFleetScript()])) === 0
    this.#say(held ? 'everything held' : 'NOT everything held: the last command above failed')
    return held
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

  /** One shell for the whole page: later steps use variables of earlier ones. */
  async #type(script: readonly string[]): Promise<number | null> {
    const path = [join(this.#directory, 'bin'), BIN, dirname(process.execPath), process.env['PATH']].join(delimiter)
    const env = {
      ...process.env,
      PATH: path,
      LC_ALL: 'C.UTF-8',
      ANSIBLE_SSH_EXECUTABLE: join(this.#directory, 'bin/ssh')
    }
    const child = spawn('bash', ['-e', '-o', 'pipefail', '-v', '-c', script.join('\n')], {
      cwd: join(this.#directory, 'fleet'),
      env,
      stdio: ['ignore', 'inherit', 'inherit']
    })
    const [code] = (await once(child, 'exit')) as [number | null]
    return code
  }
}
