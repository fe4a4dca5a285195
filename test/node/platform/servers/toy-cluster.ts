/**
 * A cluster of servers that are shell scripts, under peers in this process. The servers and their hooks write to a common journal, and tests
 * steer the hooks by files. That works only without a sandbox.
 */
import { appendFileSync, existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import type { Client } from '../../../../node/index.ts'
import { allAt, type LiveFleet, until } from '../../../harness/fleet.ts'

const INDEX = fileURLToPath(new URL('../../../../src/index.ts', import.meta.url))

export class ToyCluster {
  readonly fleet: LiveFleet
  client!: Client

  constructor(fleet: LiveFleet) {
    this.fleet = fleet
  }

  get #control() {
    return join(this.fleet.directory, 'control')
  }

  makeJournal() {
    mkdirSync(this.#control)
    appendFileSync(join(this.#control, 'journal'), '')
  }

  async start(members: number, recipe = {}) {
    this.makeJournal()
    for (let at = 0; at < members; at++) await this.fleet.embed(`p${at}`, 'g0', { hosted: 'in processes' })
    this.client = await this.fleet.client()
    await this.fleet.rosters(this.client, members)
    await this.inject(1, recipe)
    await this.allRun(1)
  }

  /** Writes the sources of a version. `$C` in a command is the directory of the files that steer it. */
  write(version: number, recipe = {}, ofClass = '', ofUpgrade = '') {
    const source = join(this.fleet.directory, `v${version}`)
    mkdirSync(join(source, 'service'), { recursive: true })
    const script = `#!/bin/sh
trap 'echo "stop ${version} $UPSTART_PEER" >> ${this.#control}/journal; exit 0' INT
echo "start ${version} $UPSTART_PEER" >> ${this.#control}/journal
echo ${version} >> data
while :; do sleep 3600 & wait; done
`
    writeFileSync(join(source, 'service/server.sh'), script, { mode: 0o755 })
    // The hook is the same in all versions, because a new hook would be tried against the previous version.
    writeFileSync(join(source, 'service/version'), String(version))
    const server = {
      directory: './service',
      command: ['./server.sh'],
      ready: `test "$(tail -1 data)" = $(cat version) && ! test -e $C/unready-$UPSTART_PEER -o -e $C/unready-$(cat version)`,
      stop: { signal: 'SIGINT' },
      minReady: '0s',
      ...recipe
    }
    const text = `import * as u from '${INDEX}'
export default u.defineUpgrade({ version: ${version}, description: '', ${ofUpgrade}
  classes: { Toy: { server: ${JSON.stringify(server).replaceAll('$C', this.#control)}, ${ofClass} } } })`
    writeFileSync(join(source, 'upgrade.ts'), text)
    return source
  }

  async inject(version: number, recipe = {}, ofClass = '', ofUpgrade = '') {
    const file = await this.fleet.pack('', this.write(version, recipe, ofClass, ofUpgrade))
    await this.client.injectUpgrade(file)
    return file.envelope.hash
  }

  async state(said: Parameters<LiveFleet['statement']>[0]) {
    await this.client.injectStatement(this.fleet.statement(said))
  }

  set(flag: string, isSet = true) {
    if (isSet) writeFileSync(join(this.#control, flag), '')
    else rmSync(join(this.#control, flag))
  }

  has(flag: string) {
    return existsSync(join(this.#control, flag))
  }

  /** The peers that have written a line that begins with these words, in that order. */
  journal(words: string) {
    const lines = readFileSync(join(this.#control, 'journal'), 'utf8').split('\n')
    return lines.filter((line) => line.startsWith(`${words} `)).map((line) => line.split(' ').at(-1))
  }

  get ids() {
    return this.fleet.peers.map(({ id }) => id)
  }

  /** What each peer says of its own server. */
  get records() {
    return this.fleet.peers.map((peer) => peer.status().peers.find(({ self }) => self)!.objects['Toy']!)
  }

  until(what: string, condition: () => boolean) {
    return until(what, condition, 120_000, () => this.records)
  }

  allRun(version: number) {
    const { peers } = this.fleet
    return this.until(`all run ${version}`, () =>
      peers.every((one) => allAt(one.status(), 'Toy', version, peers.length))
    )
  }
}
