/** `scripts/hosts --on applications`: `secrets`, `logs`, `run` and releases of an application, over ssh and with the guides' account. */
import { mkdir, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import type { Order } from './site.ts'
import { lacks, prints, SshHosts } from './ssh-hosts.ts'
import { waitFor } from './unit-servers.ts'
import { Checks } from './verdict.ts'

const HOSTS = ['web-1', 'web-2']
const FILE = '/etc/upstart-peer/shop.env'
/** Every value of the secret begins with this, and nothing else does. */
const MARK = 'hunter'
const WORKER = 'sleep 902'
/** With this many files, releases share their code in bundles and on the hosts. */
const LIBRARY_FILES = 600

const FILES = {
  'upstart-service.yaml': `name: Shop
command: node server.cjs
workers: { jobs: ${WORKER} }
data: [shop.db]
hosts: each
secrets: { file: ${FILE}, names: [KEY] }
`,
  'server.cjs': `const { KEY, PORT } = process.env
if (KEY.endsWith('faulty')) process.exit(1)
globalThis.database = new (require('node:sqlite').DatabaseSync)('shop.db')
database.exec('PRAGMA journal_mode = WAL; CREATE TABLE IF NOT EXISTS orders (item)')
console.log('listening')
require('node:http').createServer((_, response) => response.end(KEY)).listen(PORT)
`
}

/** It opens the live database, as `sudo sqlite3` would, and commits a row once the file /run/commit exists. */
const HOLDER = `import glob, os, sqlite3, time
[path] = glob.glob('/var/lib/upstart-peer/**/shop.db', recursive=True)
database = sqlite3.connect(path)
database.execute('SELECT * FROM orders').fetchall()
open('/run/opened', 'w').close()
while not os.path.exists('/run/commit'): time.sleep(0.1)
with database: database.execute("INSERT INTO orders VALUES ('late')")
`

const setKey = (value: string): string => `echo KEY=${MARK}-${value} > production.env`
/** Keeps the output in the file `said`, and in the file `all`. */
const exitsWith = (code: number, command: string): string =>
  `code=0; ${command} > ../said 2>&1 || code=$?; tee -a ../all < ../said; test $code = ${code}`
const said = (text: string): string => `grep -qF -- '${text}' ../said`
const send = (code: number): string => exitsWith(code, 'upstart secrets production.env')

export class ApplicationRun {
  readonly #directory: string
  readonly #order: Order
  readonly #hosts: SshHosts
  readonly #checks: Checks

  constructor(directory: string, order: Order, say: (line: string) => void) {
    this.#directory = directory
    this.#order = order
    this.#checks = new Checks(say)
    this.#hosts = new SshHosts(directory, HOSTS, order.image, say)
  }

  /** @returns whether every check passed @throws Error if a command fails */
  async run(): Promise<boolean> {
    await this.#hosts.boot()
    for (const [name, text] of Object.entries(FILES)) await writeFile(join(this.#hosts.home, name), text)
    await mkdir(join(this.#hosts.home, 'library'))
    for (let at = 0; at < LIBRARY_FILES; at++)
      await writeFile(join(this.#hosts.home, `library/${at}.js`), `// File ${at}\n`.repeat(200))
    await this.#setUp()
    await this.#changeSecrets()
    await this.#runTasks()
    await this.#cutConnection()
    await this.#holdDatabase()
    await this.#reuseCode()
    await this.#loseHost()
    return this.#checks.conclude(this.#order)
  }

  logs(): Promise<string> {
    return this.#hosts.logs()
  }

  /** Runs commands, and then checks the secret that the application and its worker have on each of the first hosts. */
  async #step(title: string, commands: readonly string[], values: readonly string[]): Promise<void> {
    await this.#hosts.type(title, commands)
    const asked = this.#hosts.machines.slice(0, values.length)
    const found = await Promise.all(asked.map((one) => one.run('curl --silent --max-time 60 127.0.0.1:8080')))
    const readWorker = `grep -z ^KEY= /proc/$(pgrep -fx '${WORKER}')/environ | tr -d '\\0' | cut -d = -f 2`
    const ofWorkers = await Promise.all(asked.map((one) => one.run(readWorker)))
    const isExpected = [found, ofWorkers].every((all) => values.every((value, at) => all[at] === `${MARK}-${value}`))
    const text = `the application has the secret ${found.join(' and ')}, and its worker ${ofWorkers.join(' and ')}`
    this.#checks.note(isExpected, `${title}: ${text}`)
  }

  async #setUp(): Promise<void> {
    const add = (host: string): string =>
      `upstart host add admin@${host} --set proxy=Shop=0.0.0.0:8080 --archive ${this.#directory}/fleet/upstart-peer.tar.gz`
    const first = [
      'upstart fleet new shop',
      add('web-1'),
      exitsWith(1, 'upstart deploy'),
      said(`web-1 (${FILE} is missing)`),
      setKey('1'),
      send(0),
      exitsWith(0, 'upstart deploy'),
      lacks('cat ../said', 'not checked on'),
      prints('upstart logs Shop --no-follow', 'listening')
    ]
    await this.#step('A first release', first, ['1'])
    await this.#step(
      'A new host',
      [add('web-2'), send(0), said('web-1: unchanged'), 'upstart wait --for 3m'],
      ['1', '1']
    )
  }

  async #changeSecrets(): Promise<void> {
    await this.#step('A new secret', [setKey('2'), send(0), said('web-2: written and restarted')], ['2', '2'])
    const back = 'upstart secrets --previous'
    const faulty = [
      setKey('faulty'),
      send(1),
      said('web-2: left as it was'),
      said('has returned to its previous file'),
      exitsWith(0, back),
      said('web-1, web-2: unchanged')
    ]
    await this.#step('A faulty secret', [...faulty, lacks('cat ../all', MARK)], ['2', '2'])
    for (const machine of this.#hosts.machines) {
      const modes = await machine.run(`stat --format '%U:%G %a' ${FILE} ${FILE}.previous | uniq`)
      this.#checks.note(
        modes === 'root:upstart-peer 640',
        `${machine.name}: the file and the previous one are ${modes}`
      )
      // sudo writes the arguments of each command to the journal.
      const leaks = await machine.run(
        `journalctl | grep ${MARK} || test $? = 1; grep -rlaD skip ${MARK}- /var/lib/upstart-peer || test $? = 1`
      )
      this.#checks.note(
        leaks === '',
        `${machine.name}: secrets in the journal or in the peer's data: ${leaks || 'none'}`
      )
    }
  }

  async #runTasks(): Promise<void> {
    const run = 'upstart run --host web-1 --'
    await this.#hosts.type('Tasks', [
      'head -c 3000000 /dev/urandom > ../bytes',
      `${run} cat < ../bytes | cmp - ../bytes`,
      exitsWith(7, `${run} sh -c 'echo $(id -un) has $KEY in $(pwd) >&2; exit 7'`),
      said(`upstart-peer has ${MARK}-2 in /application/files/object`),
      `echo "stty rows 31 cols 97; ${run} sh -c 'test -t 0 && stty size && read word && echo got \\$word; exit 3'" > ../console`,
      `type_word() { for _ in $(seq 600); do grep -q '31 97' ../said && break; sleep 0.2; done; echo hello; }`,
      // A process substitution would be a child of `script`, which stops relaying when any of its children exits.
      exitsWith(3, "type_word | script -qec 'sh ../console' /dev/null"),
      said('31 97'),
      said('got hello')
    ])
    this.#checks.note(true, 'Tasks: 3 MB pass through a pipe unchanged, and so do a terminal and the exit codes')
    const account = await this.#hosts.machines[0]!.run('systemd-run --quiet --pipe --wait upstart run -- id -un')
    this.#checks.note(account === 'upstart-peer', `A task from a unit on the host runs as ${account}`)
  }

  /** The host's end of the connection dies, and the command ignores the signals that ask it to stop. */
  async #cutConnection(): Promise<void> {
    const [machine] = this.#hosts.machines
    const count = async (): Promise<number> => Number(await machine!.run("pgrep -cfx 'sleep 901' || true"))
    const task = `upstart run --host web-1 -- sh -c 'trap "" HUP INT; sleep 901 & wait'`
    const cut = async (): Promise<void> => {
      await waitFor('the task', async () => (await count()) === 1)
      await machine!.run('kill -9 $(pgrep -u admin -x sshd)')
    }
    await Promise.all([this.#hosts.type('A cut connection', [exitsWith(1, task), said('was lost')]), cut()])
    await waitFor('the end of the task', async () => (await count()) === 0)
    await this.#hosts.type('No task is left', [prints('upstart tasks --host web-1 --json', '"tasks":[]')])
    this.#checks.note(true, 'A cut connection: the task has left no process and no lock')
  }

  /** The peer cannot see the descriptors of another account. */
  async #holdDatabase(): Promise<void> {
    const machine = this.#hosts.machines[0]!
    await writeFile(join(machine.disk, 'opt/holder.py'), HOLDER)
    await machine.run(
      'systemd-run python3 /opt/holder.py',
      "timeout 60 sh -c 'until test -e /run/opened; do sleep 0.1; done'"
    )
    const isHeld = "upstart tasks --host web-1 | grep '(python3) has shop.db open'"
    await this.#hosts.type('A database that root has open', [
      "printf 'schedule: immediately\\nrehearse: none\\n' >> upstart-service.yaml",
      "echo '// Version 2' >> server.cjs",
      exitsWith(6, 'upstart deploy --for 1s'),
      `for _ in $(seq 60); do ${isHeld} && break; sleep 1; done; ${isHeld}`,
      `for _ in $(seq 60); do upstart status | grep 'has shop.db open' && break; sleep 1; done`,
      exitsWith(6, 'upstart deploy --for 1s'),
      said('has shop.db open, while the old version serves')
    ])
    await machine.run('touch /run/commit')
    const list = `import sqlite3; print(*sqlite3.connect("shop.db").execute("SELECT * FROM orders").fetchone())`
    await this.#hosts.type('The database is closed', [
      'upstart wait --for 3m',
      prints(`upstart run --host web-1 -- python3 -c '${list}'`, 'late')
    ])
    this.#checks.note(true, 'A database that root has open: the release has waited, and has kept its row')
  }

  /** The unit's mounts and its account must let the peer move the spare directory. */
  async #reuseCode(): Promise<void> {
    const machine = this.#hosts.machines[0]!
    const identify = (): Promise<string> => machine.run("upstart run -- stat --format '%i %y' library/0.js")
    const hasSpare = async (): Promise<boolean> =>
      (await machine.run("find /var/lib/upstart-peer -path '*/spare-code/Shop' -prune")) !== ''
    const before = await identify()
    await waitFor('the spare directory', hasSpare)
    await this.#hosts.type('A rehearsed release', [
      "sed -i '/^rehearse:/d' upstart-service.yaml",
      "echo '// Version 3' >> server.cjs",
      exitsWith(0, 'upstart deploy')
    ])
    const between = await identify()
    await waitFor('the spare directory', hasSpare)
    const code = 'upstart run --host web-1 -- tail -n 1 server.cjs'
    await this.#step('Its rollback', ['upstart undo', 'upstart wait --for 3m', prints(code, 'Version 2')], ['2', '2'])
    const after = await identify()
    const text = `the inode and the time of an unchanged file were ${before}, then ${between}, and then ${after}`
    this.#checks.note(after === before && between !== before, `Two directories of code take turns: ${text}`)
  }

  async #loseHost(): Promise<void> {
    await this.#hosts.machines[1]!.powerOff()
    await this.#step('An unreachable host', [setKey('3'), send(5), said('web-2: NOT updated')], ['3'])
  }
}
