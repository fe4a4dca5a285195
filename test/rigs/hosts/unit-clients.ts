/** Clients of the packaged servers that connect for each request and never retry, and a watch over each member's port. */
import { once } from 'node:events'
import { connect } from 'node:net'
import { setTimeout as delay } from 'node:timers/promises'

const REQUEST_MS = 60_000
const WRITE_PAUSE_MS = 500
const RECONNECT_MS = 20

export interface Client {
  port: number
  /** What an idle connection sends. PostgreSQL's shutdown waits a minute for a client that has not logged in. */
  greeting?: Buffer
  /** @throws Error unless the server has acknowledged the write */
  write(host: string, key: string): Promise<void>
  readKeys(host: string): Promise<string[]>
}

/** Sends a request, and returns what the server has sent once that is complete. */
async function exchange(host: string, port: number, request: string | Buffer, isComplete: (text: string) => boolean) {
  const socket = connect({ host, port, signal: AbortSignal.timeout(REQUEST_MS) })
  socket.write(request)
  let text = ''
  for await (const chunk of socket.setEncoding('latin1')) {
    text += chunk
    if (isComplete(text)) return text
  }
  throw new Error(`${host}:${port} closed the connection after ${JSON.stringify(text.slice(-200))}`)
}

function expect(text: string, part: string): string {
  if (!text.includes(part)) throw new Error(`unexpected response: ${JSON.stringify(text.slice(-200))}`)
  return text
}

const keysIn = (text: string): string[] => text.match(/key-\d+-/g) ?? []

const askRedis = (host: string, command: string): Promise<string> =>
  exchange(host, 6379, `${command}\r\nECHO over\r\n`, (text) => /over\r\n$|^-/.test(text))

export const REDIS: Client = {
  port: 6379,
  write: async (host, key) => void expect(await askRedis(host, `SET ${key} 1`), '+OK'),
  readKeys: async (host) => keysIn(await askRedis(host, 'KEYS key-*'))
}

function frame(type: string, body: string): Buffer {
  const length = Buffer.alloc(4)
  length.writeInt32BE(4 + body.length)
  return Buffer.concat([Buffer.from(type), length, Buffer.from(body, 'latin1')])
}

const LOGIN = frame('', '\0\x03\0\0user\0postgres\0\0')

/** The server says that it is ready after the login, and again after the query. */
const askPostgres = (host: string, sql: string): Promise<string> =>
  exchange(
    host,
    5432,
    Buffer.concat([LOGIN, frame('Q', `${sql}\0`), frame('X', '')]),
    (text) => text.split('Z\0\0\0\x05I').length > 2
  )

export const POSTGRES: Client = {
  port: 5432,
  greeting: LOGIN,
  write: async (host, key) => void expect(await askPostgres(host, `insert into keys values ('${key}')`), 'INSERT 0 1'),
  readKeys: async (host) => keysIn(await askPostgres(host, 'select key from keys'))
}

function askEtcd(host: string, operation: string, fields: Record<string, string>): Promise<string> {
  const body = JSON.stringify(Object.fromEntries(Object.entries(fields).map(([name, one]) => [name, btoa(one)])))
  const request = `POST /v3/kv/${operation} HTTP/1.0\r\nContent-Length: ${body.length}\r\n\r\n${body}`
  return exchange(host, 2379, request, (text) => /(\}|"count":"\d+")\}\s*$/.test(text))
}

export const ETCD: Client = {
  port: 2379,
  greeting: Buffer.from('GET /version HTTP/1.1\r\nHost: etcd\r\n\r\n'),
  write: async (host, key) => void expect(await askEtcd(host, 'put', { key, value: '1' }), '"revision"'),
  readKeys: async (host) => {
    const text = await askEtcd(host, 'range', { key: 'key-', range_end: 'key.' })
    return [...text.matchAll(/"key":"([^"]+)"/g)].map(([, key]) => atob(key!))
  }
}

/** Tries one member after another, as a driver with a list of hosts does, and begins with the member that has last taken a write. */
export function withFailover(client: Client, hosts: readonly string[]): Client {
  let last = hosts[0]!
  async function write(_: string, key: string): Promise<void> {
    const errors: unknown[] = []
    for (const host of new Set([last, ...hosts]))
      try {
        await client.write(host, key)
        last = host
        return
      } catch (error) {
        errors.push(error)
      }
    throw new AggregateError(errors, 'no member has taken the write')
  }
  return { ...client, write, readKeys: () => client.readKeys(last) }
}

export function askNats(host: string, subject: string, body: string): Promise<string> {
  const inbox = `inbox.${Math.random().toString(36).slice(2)}`
  const request = `CONNECT {"verbose":false,"headers":true,"no_responders":true}\r\nSUB ${inbox} 1\r\nPUB ${subject} ${inbox} ${body.length}\r\n${body}\r\n`
  return exchange(host, 4222, request, (text) => /MSG inbox.*\r\n[\s\S]*(\}|\r\n)\r\n/.test(text))
}

export const NATS: Client = {
  port: 4222,
  write: async (host, key) => void expect(await askNats(host, `keys.${key}`, '1'), '{"stream":"keys"'),
  readKeys: async (host) => keysIn(await askNats(host, '$JS.API.STREAM.INFO.keys', '{"subjects_filter":"keys.>"}'))
}

function mariadbPacket(sequence: number, body: string): Buffer {
  const header = Buffer.from([0, 0, 0, sequence])
  header.writeUIntLE(body.length, 0, 3)
  return Buffer.concat([header, Buffer.from(body, 'latin1')])
}

/** The user `shop` has no password, so the login does not depend on the server's greeting. It asks for multiple statements. */
const MARIADB_LOGIN = mariadbPacket(1, `\x01\x82\x03\0\0\0\0\x01\x08${'\0'.repeat(23)}shop\0\0`)

/** The server skips the last statement if an earlier one fails, and then closes the connection as it was asked to. */
const askMariadb = (host: string, sql: string): Promise<string> =>
  exchange(
    host,
    3306,
    Buffer.concat([MARIADB_LOGIN, mariadbPacket(0, `\x03${sql}; select upper('succeeded')`), mariadbPacket(0, '\x01')]),
    (text) => text.includes('SUCCEEDED')
  )

export const MARIADB: Client = {
  port: 3306,
  greeting: MARIADB_LOGIN,
  write: async (host, key) => void (await askMariadb(host, `insert into shop.written values ('${key}')`)),
  readKeys: async (host) => keysIn(await askMariadb(host, 'set wsrep_sync_wait = 1; select name from shop.written'))
}

/** Encodes fields for ZooKeeper. A number takes four bytes, and a string follows its length. */
const jute = (...fields: (number | string)[]): string =>
  fields
    .map((one) =>
      typeof one === 'string'
        ? jute(one.length) + one
        : String.fromCharCode(...[24, 16, 8, 0].map((shift) => (one >> shift) & 255))
    )
    .join('')

const OPERATIONS = { create: 1, getChildren: 8, sync: 9, close: -11 }
/** The response to the request that closes the session repeats this id. */
const LAST_ID = 0x6f766572

function askZooKeeper(host: string, ...requests: (number | string)[][]): Promise<string> {
  const session = jute(0, 0, 0, 30_000, 0, 0, '\0'.repeat(16))
  const frames = jute(session, ...requests.map((one, at) => jute(at + 1, ...one)), jute(LAST_ID, OPERATIONS.close))
  return exchange(host, 2181, Buffer.from(frames, 'latin1'), (text) => text.includes(jute(LAST_ID)))
}

export const ZOOKEEPER: Client = {
  port: 2181,
  // Only a successful response contains the path.
  write: async (host, key) =>
    void expect(await askZooKeeper(host, [OPERATIONS.create, `/${key}`, '', 1, 31, 'world', 'anyone', 0]), key),
  readKeys: async (host) => keysIn(await askZooKeeper(host, [OPERATIONS.sync, '/'], [OPERATIONS.getChildren, '/', 0]))
}

interface Outage {
  host: string
  from: number
  to: number
}

/** What happened since the previous report. */
export interface ClusterReport {
  acknowledged: number
  failed: number
  /** How long each outage of a member's port lasted, in milliseconds. */
  outagesMs: number[]
  /** The largest number of members whose ports were closed at the same time. */
  mostDown: number
  /** The host of each outage. */
  stopped: string[]
  /** The largest number of members whose latest writes had failed at the same time. */
  mostRefusing: number
  /** The longest time between two acknowledged writes, in milliseconds. */
  longestPauseMs: number
}

const NO_WRITES = { acknowledged: 0, failed: 0, mostRefusing: 0, longestPauseMs: 0 }

/** Writes to a cluster, and records when each member's port refuses connections. */
export class ClusterWatch {
  readonly #client: Client
  readonly #writable: readonly string[]
  readonly #refusing = new Set<string>()
  readonly #written: string[] = []
  readonly #over = new AbortController()
  readonly #loops: Promise<void>[]
  #outages: Outage[] = []
  #writes = { ...NO_WRITES }
  #acknowledgedAt = performance.now()
  static #count = 0

  /** @param writable the hosts that get writes */
  constructor(client: Client, hosts: readonly string[], writable: readonly string[] = hosts.slice(0, 1)) {
    this.#client = client
    this.#writable = writable
    this.#loops = [...writable.map((host) => this.#write(host)), ...hosts.map((host) => this.#watch(host))]
  }

  takeReport(): ClusterReport {
    const outages = this.#outages
    const writes = this.#writes
    this.#outages = outages.filter(({ to }) => to === Number.POSITIVE_INFINITY)
    this.#writes = { ...NO_WRITES }
    const downAt = (time: number): number => outages.filter(({ from, to }) => from <= time && time < to).length
    const mostDown = Math.max(0, ...outages.map(({ from }) => downAt(from)))
    return {
      ...writes,
      outagesMs: outages.map(({ from, to }) => Math.round(to - from)),
      mostDown,
      stopped: outages.map(({ host }) => host)
    }
  }

  /** Tells whether a member was down since the last report, and all members are serving again. */
  hasRecovered(): boolean {
    return this.#outages.length > 0 && this.#outages.every(({ to }) => Number.isFinite(to)) && this.#refusing.size === 0
  }

  /** Returns the number of writes that have been acknowledged so far, and how many of them a writable member lacks. */
  async countWrites(): Promise<{ acknowledged: number; lost: number }> {
    const written = [...this.#written]
    const stored = await Promise.all(this.#writable.map(async (host) => new Set(await this.#client.readKeys(host))))
    const lost = written.filter((key) => stored.some((keys) => !keys.has(key)))
    return { acknowledged: written.length, lost: lost.length }
  }

  /** Stops writing, and counts the writes. */
  async finish(): ReturnType<ClusterWatch['countWrites']> {
    this.#over.abort()
    await Promise.all(this.#loops)
    return await this.countWrites()
  }

  async #write(host: string): Promise<void> {
    for (; !this.#over.signal.aborted; await delay(WRITE_PAUSE_MS)) {
      const key = `key-${process.pid}${Date.now()}${ClusterWatch.#count++}-`
      try {
        await this.#client.write(host, key)
        this.#refusing.delete(host)
        this.#written.push(key)
        this.#writes.acknowledged += 1
        const now = performance.now()
        this.#writes.longestPauseMs = Math.max(this.#writes.longestPauseMs, Math.round(now - this.#acknowledgedAt))
        this.#acknowledgedAt = now
      } catch {
        this.#writes.failed += 1
        this.#writes.mostRefusing = Math.max(this.#writes.mostRefusing, this.#refusing.add(host).size)
      }
    }
  }

  /** An idle connection costs nothing, and its end tells when to look again. */
  async #watch(host: string): Promise<void> {
    const { signal } = this.#over
    let outage: Outage | undefined
    for (; !signal.aborted; await delay(RECONNECT_MS)) {
      const socket = connect({ host, port: this.#client.port }).resume()
      try {
        await once(socket, 'connect', { signal })
      } catch {
        if (outage === undefined && !signal.aborted) {
          outage = { host, from: performance.now(), to: Number.POSITIVE_INFINITY }
          this.#outages.push(outage)
        }
        socket.destroy()
        continue
      }
      if (outage !== undefined) outage.to = performance.now()
      outage = undefined
      socket.write(this.#client.greeting ?? '')
      // A reset ends the connection just as a close does.
      await Promise.allSettled([once(socket, 'close', { signal })])
      socket.destroy()
    }
  }
}
