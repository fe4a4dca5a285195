/**
 * A host for the tests of servers that come in and go out: a peer as a process, and a real TCP server that appends each line to a file and
 * acknowledges it. The same program also runs as the old service and from an exported unit.
 */
import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, globSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { connect } from 'node:net'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { fileURLToPath } from 'node:url'
import type { Client } from '../../../../node/index.ts'
import { allAt, type Daemon, type LiveFleet, until } from '../../../harness/fleet.ts'
import { freePort } from '../../../harness/free-port.ts'
import { ToyOperator } from './toy-operator.ts'

const ROOT = fileURLToPath(new URL('../../../../', import.meta.url))

/** On SIGINT it closes its port first and writes `stopped` later, like a server that saves its memory. It never keeps a file open. */
const PROGRAM = `import { appendFileSync, mkdirSync } from 'node:fs'
import { createServer } from 'node:net'
import { VERSION } from 'release'
const [port, host = '127.0.0.1'] = process.argv.slice(2)
mkdirSync('data', { recursive: true })
const server = createServer({ allowHalfOpen: true }, (client) => {
  client.on('error', () => client.destroy())
  client.once('data', (line) => {
    appendFileSync('data/lines', line)
    appendFileSync('data/second', line)
    client.end(String(VERSION))
  })
}).listen(Number(port), host, () => appendFileSync('data/events', 'start ' + VERSION + '\\n'))
process.on('SIGINT', () => {
  server.close()
  setTimeout(() => {
    appendFileSync('data/events', 'stop ' + VERSION + '\\n')
    process.exit(0)
  }, 300)
})
`

export { freePort }

export class JournalHost {
  readonly fleet: LiveFleet
  peer!: Daemon
  client!: Client
  /** The port of the clients, and the port of the server behind the peer. */
  outer = 0
  inner = 0
  acknowledged: string[] = []

  constructor(fleet: LiveFleet) {
    this.fleet = fleet
  }

  at(...path: string[]) {
    return join(this.fleet.directory, ...path)
  }

  async start(...flags: string[]) {
    ;[this.outer, this.inner] = [await freePort(), await freePort()]
    this.acknowledged = []
    const listen = ['--listen', `/ip4/127.0.0.1/tcp/${await freePort()}`]
    this.peer = await this.fleet.spawn('p0', 'g0', [], { flags: [...listen, ...flags] })
    this.client = await this.fleet.client()
    await this.fleet.rosters(this.client, 1)
  }

  writeService(directory: string, version: number) {
    const release = join(directory, 'node_modules/release')
    mkdirSync(release, { recursive: true })
    writeFileSync(join(directory, 'server.mjs'), PROGRAM)
    writeFileSync(join(directory, 'version'), String(version))
    writeFileSync(join(directory, `only-in-${version}`), '')
    writeFileSync(join(directory, 'package.json'), '{ "dependencies": { "release": "*" } }')
    writeFileSync(
      join(release, 'package.json'),
      '{ "name": "release", "version": "1.0.0", "type": "module", "main": "index.js" }'
    )
    writeFileSync(join(release, 'index.js'), `export const VERSION = ${version}\n`)
  }

  async inject(version: number, recipe = {}, ofClass = '', ofUpgrade = '') {
    const source = this.at(`v${version}`)
    this.writeService(join(source, 'service'), version)
    const server = {
      directory: './service',
      command: `exec node server.mjs "$((${this.inner} + 0))"`,
      ready: `test "$(tail -1 data/events)" = "start $(cat version)" && ! test -e ${this.at('unready')}`,
      stop: { signal: 'SIGINT', within: '90s' },
      // The clients half-close their connections after sending a line.
      ...('ports' in recipe ? {} : { ports: { [this.outer]: this.inner }, halfClose: true }),
      ...recipe
    }
    writeFileSync(
      join(source, 'upgrade.ts'),
      `import * as u from '${ROOT}src/index.ts'
export default u.defineUpgrade({ version: ${version}, description: '', ${ofUpgrade}
  classes: { Journal: { server: ${JSON.stringify(server)}, ${ofClass} } } })`
    )
    const operator = new ToyOperator(this.fleet)
    await operator.upstart(operator.packLine(version))
    await operator.upstart(`inject ${version}.upgrade --peer ${this.peer.addresses[0]}`)
  }

  /** Rolls the newest version back with `upstart undo`. */
  async undo() {
    const operator = new ToyOperator(this.fleet)
    await operator.upstart(`undo ${operator.release} --peer ${this.peer.addresses[0]} -o undo.upgrade`)
  }

  async record() {
    return (await this.client.status()).peers.find(({ self }) => self)!.objects['Journal']!
  }

  runs(version: number) {
    const condition = async () => allAt(await this.client.status(), 'Journal', version, 1)
    return until(
      `version ${version} is ready`,
      () => condition().catch(() => false),
      120_000,
      () => this.record()
    )
  }

  /** Writes a line. @returns the version that has acknowledged it */
  async write(port = this.outer) {
    const line = `line ${Math.random()}`
    const socket = connect(port, '127.0.0.1')
    socket.end(`${line}\n`)
    const version = Number(await text(socket))
    if (version > 0) this.acknowledged.push(line)
    return version
  }

  untilWritten(version: number, port = this.outer) {
    return until(
      `version ${version} acknowledges`,
      async () => (await this.write(port).catch(() => 0)) === version,
      60_000
    )
  }

  /** Runs a step while a client writes all the time. */
  async underLoad<Result>(step: () => Promise<Result>) {
    let isOver = false
    const writer = (async () => {
      while (!isOver) await Promise.allSettled([this.write(), new Promise((resolve) => setTimeout(resolve, 20))])
    })()
    try {
      return await step()
    } finally {
      isOver = true
      await writer
    }
  }

  /** The directory of the server in the data directory of a peer. */
  files(data = 'p0') {
    const [only, ...others] = globSync(this.at(data, 'objects/Journal/*/files/object'))
    assert.deepEqual(others, [])
    return only!
  }

  lines(directory: string, file = 'lines') {
    return readFileSync(join(directory, 'data', file), 'utf8')
      .trim()
      .split('\n')
  }

  checkWhole(directory: string, acknowledged = this.acknowledged) {
    const lines = new Set(this.lines(directory))
    assert.ok(acknowledged.length > 0)
    assert.deepEqual(
      acknowledged.filter((line) => !lines.has(line)),
      []
    )
  }

  /** Starts the old service. @returns the options of `adopt` for it */
  async startOld(host = '127.0.0.1') {
    const old = this.at('old')
    this.writeService(old, 1)
    const pid = this.at('old.pid')
    const start = `cd ${old} && { '${process.execPath}' server.mjs ${this.outer} ${host} >/dev/null 2>&1 & echo $! > ${pid}; }`
    await once(spawn('sh', ['-c', start], { stdio: 'ignore' }), 'exit')
    await until('the old service runs', () => existsSync(join(old, 'data/events')))
    if (host === '127.0.0.1') await this.untilWritten(1)
    const commands = [
      '--stop',
      `kill -INT $(cat ${pid}) && rm ${pid}`,
      '--start',
      start,
      '--disable',
      'true',
      '--enable',
      'true'
    ]
    return ['--from', `${join(old, 'data')}=data`, ...commands]
  }

  endOld() {
    for (const file of globSync(this.at('old.pid'))) process.kill(Number(readFileSync(file, 'utf8')), 'SIGKILL')
  }

  /** Runs `upstart --json`. */
  async upstart(...args: string[]) {
    const command = [join(ROOT, 'node/bin/upstart.js'), '--json', ...args]
    const child = spawn(process.execPath, command, { cwd: this.fleet.directory, stdio: ['ignore', 'pipe', 'pipe'] })
    const [said, progress] = await Promise.all([text(child.stdout), text(child.stderr)])
    return { ...JSON.parse(said), progress }
  }

  async succeeds(...args: string[]) {
    const answer = await this.upstart(...args)
    assert.equal(answer.error, undefined, JSON.stringify(answer))
    return answer
  }
}
