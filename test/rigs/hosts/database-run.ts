/** `scripts/hosts --on database`: migrations of a shared PostgreSQL are rehearsed on two hosts, under the shipped unit. */
import { mkdir, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import type { Machine } from './machine.ts'
import type { Order } from './site.ts'
import { prints, SshHosts } from './ssh-hosts.ts'
import { Checks } from './verdict.ts'

const HOSTS = ['web-1', 'web-2']
const PORT = 8080
const PASSWORD = 'p@ss/w:rd#1'
const VISIT_MS = 500

const FILES = {
  'upstart-service.yaml': `name: Shop
command: python3 server.py
hosts: each
secrets: { file: /etc/upstart-peer/shop.env, names: [DATABASE_URL] }
needs: { network: true }
migrateOnce: python3 migrate.py
database: { postgres: DATABASE_URL }
schedule: immediately
`,
  '../production.env': `DATABASE_URL=postgres://shop:${encodeURIComponent(PASSWORD)}@database/shop\n`,
  'server.py': `import contextlib, http.server, os, traceback, psycopg2
class Shop(http.server.BaseHTTPRequestHandler):
    def run(self, statement):
        try:
            with contextlib.closing(psycopg2.connect(os.environ['DATABASE_URL'])) as database, database:
                database.cursor().execute(statement)
            self.send_response(200)
        except psycopg2.Error:
            traceback.print_exc()
            self.send_response(500)
        self.end_headers()
    def do_GET(self): self.run('SELECT name FROM customers WHERE id = 1')
    def do_POST(self): self.run('INSERT INTO orders (customer) VALUES (1)')
http.server.ThreadingHTTPServer(('127.0.0.1', int(os.environ['PORT'])), Shop).serve_forever()
`,
  'migrate.py': `import os, pathlib, psycopg2
with psycopg2.connect(os.environ['DATABASE_URL']) as database:
    cursor = database.cursor()
    cursor.execute('CREATE TABLE IF NOT EXISTS applied (name text PRIMARY KEY)')
    for file in sorted(pathlib.Path('up').iterdir()):
        cursor.execute('INSERT INTO applied VALUES (%s) ON CONFLICT DO NOTHING', [file.stem])
        if cursor.rowcount == 1: cursor.execute(file.read_text())
`,
  'up/1.sql': `CREATE TABLE customers (id int PRIMARY KEY, name text, phone text);
CREATE TABLE orders (id serial PRIMARY KEY, customer int REFERENCES customers);
INSERT INTO customers SELECT n, 'customer ' || n, '+1 555 ' || 10000 + n FROM generate_series(1, 1000) n;
`
}

/** Each of these migrations must halt, and `deploy` must print the string after it. */
const MISTAKES = [
  ['Erased values', 'UPDATE customers SET phone = NULL WHERE id % 2 = 0', 'phone'],
  ['A renamed column', 'ALTER TABLE customers RENAME name TO full_name', 'column "name" does not exist'],
  ['A long lock', 'ALTER TABLE orders ADD tax int; SELECT pg_sleep(7)', 'kept writers from the table']
] as const

export class DatabaseRun {
  readonly #archive: string
  readonly #order: Order
  readonly #hosts: SshHosts
  readonly #checks: Checks
  readonly #web: readonly Machine[]
  readonly #database: Machine

  constructor(directory: string, order: Order, say: (line: string) => void) {
    this.#archive = join(directory, 'fleet/upstart-peer.tar.gz')
    this.#order = order
    this.#checks = new Checks(say)
    this.#hosts = new SshHosts(directory, [...HOSTS, 'database'], order.image, say)
    this.#web = this.#hosts.machines.slice(0, -1)
    this.#database = this.#hosts.machines.at(-1)!
  }

  /** @returns whether every check passed @throws Error if a command fails */
  async run(): Promise<boolean> {
    await this.#setUp()
    const leave = new AbortController()
    const [visits] = await Promise.all([this.#visit(leave.signal), this.#release().finally(() => leave.abort())])
    const failed = visits.filter((one) => !one.endsWith(' 200'))
    this.#checks.note(
      failed.length === 0,
      `${failed.length} of ${visits.length} requests failed ${failed.join()}`.trimEnd()
    )
    const sent = visits.filter((one) => one === 'POST 200').length
    const stored = Number(await this.#query('SELECT count(*) FROM orders'))
    this.#checks.note(stored === sent, `The client has sent ${sent} orders, and the database has ${stored}`)
    for (const machine of this.#web) {
      const left = await machine.run('find /var/lib/upstart-peer -name PG_VERSION', 'pgrep -x postgres || test $? = 1')
      this.#checks.note(left === '', `${machine.name}: copies and servers that are left: ${left || 'none'}`)
    }
    return this.#checks.conclude(this.#order)
  }

  logs(): Promise<string> {
    return this.#hosts.logs()
  }

  #query(statement: string): Promise<string> {
    return this.#database.run(`runuser -u postgres -- env -C / psql -qAt shop -c "${statement}"`)
  }

  async #setUp(): Promise<void> {
    await this.#hosts.boot()
    await this.#database.run(
      'cd /etc/postgresql/*/main',
      `echo "listen_addresses = '*'" >> postgresql.conf`,
      'echo hostssl shop shop samenet scram-sha-256 >> pg_hba.conf',
      'systemctl start postgresql',
      `runuser -u postgres -- psql -c "CREATE USER shop PASSWORD '${PASSWORD}'" -c 'CREATE DATABASE shop OWNER shop'`
    )
    await mkdir(join(this.#hosts.home, 'up'))
    for (const [name, text] of Object.entries(FILES)) await writeFile(join(this.#hosts.home, name), text)
    const settings = `--set proxy=Shop=0.0.0.0:${PORT} --set allow+=network --archive ${this.#archive}`
    await this.#hosts.type('A first release', [
      'upstart fleet new shop',
      `upstart host add ${HOSTS.map((name) => `admin@${name}`).join(' ')} ${settings}`,
      'upstart secrets ../production.env',
      'upstart deploy'
    ])
  }

  /** Reads and writes on both hosts, and never retries. @returns the method and the status of each request */
  async #visit(signal: AbortSignal): Promise<string[]> {
    const visits: string[] = []
    for (; !signal.aborted; await delay(VISIT_MS))
      for (const { address } of this.#web)
        for (const method of ['GET', 'POST']) {
          const status = await fetch(`http://${address}:${PORT}/orders`, { method }).then((one) => one.status, String)
          visits.push(`${method} ${status}`)
        }
    return visits
  }

  async #release(): Promise<void> {
    const listApplied = (): Promise<string> => this.#query("SELECT string_agg(name, ' ' ORDER BY name) FROM applied")
    for (const [title, statement, cause] of MISTAKES) {
      const halts = prints('{ upstart deploy 2>&1; test $? = 3; }', cause)
      await this.#hosts.type(title, [`echo '${statement}' > up/2.sql`, halts])
      const applied = await listApplied()
      this.#checks.note(applied === '1', `${title}: the live database has the migrations ${applied}`)
    }
    await this.#hosts.type('A correction', ["echo 'ALTER TABLE orders ADD channel text' > up/2.sql", 'upstart deploy'])
    const applied = await listApplied()
    this.#checks.note(applied === '1 2', `A correction: the live database has the migrations ${applied}`)
  }
}
