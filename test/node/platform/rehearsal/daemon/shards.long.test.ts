/** Rehearsals of a sharded file store on real peers. One upgrade changes several classes, so that one roll-out shows all verdicts. */

import assert from 'node:assert/strict'
import { createHash } from 'node:crypto'
import { mkdirSync, writeFileSync } from 'node:fs'
import type { Status } from '../../../../../node/index.ts'
import { trySandbox } from '../../../../../node/peer/processes/sandbox.ts'
import type { RehearsalResult } from '../../../../../src/upgrade/peer-rehearsal.ts'
import { Site, Traffic } from './site.ts'

const CHUNKS = `
export default class Chunks {
  static methods = { store: 'mutator', fetch: 'observer', stores: 'observer' }
  count = 0
  constructor(context) { this.context = context }
  store(key, bytes) { this.count++; this.context.state.put(key, bytes) }
  fetch(key) { return this.context.state.get(key) ?? null }
  stores() { return this.count }
}`

/** @param shifts the placements that a read tries, in order */
const files = (name: string, { chunkKib = 256, shifts = [0] } = {}): string => `
const CHUNK = ${chunkKib} * 1024
export default class ${name} {
  static methods = { put: { kind: 'mutator', concurrent: true }, get: { kind: 'observer', concurrent: true }, touch: { kind: 'observer', concurrent: true }, note: 'mutator' }
  static calls = { Chunks: 1 }
  constructor(context) { this.context = context }
  async #call(number, shift, method, args) {
    const members = new Set(this.context.members().map(({ peer }) => peer))
    const hosts = (await this.context.hosts('Chunks')).filter(({ peer }) => members.has(peer))
    return await this.context.call('Chunks', method, args, { to: { peer: hosts[(number + shift) % hosts.length].peer } })
  }
  note(name, size) { this.context.state.put('size/' + name, size) }
  async put(name, bytes) {
    for (let at = 0; at * CHUNK < bytes.length; at++)
      await this.#call(at, ${shifts[0]}, 'store', [name + '/' + at, bytes.slice(at * CHUNK, (at + 1) * CHUNK)])
    await this.context.self.note(name, bytes.length)
  }
  async touch() { await this.#call(0, 0, 'store', ['touched', new Uint8Array(1)]).catch(() => null) }
  async get(name) {
    const bytes = new Uint8Array(this.context.state.get('size/' + name))
    for (let at = 0; at * CHUNK < bytes.length; at++) {
      let chunk = null
      for (const shift of ${JSON.stringify(shifts)}) chunk ??= await this.#call(at, shift, 'fetch', [name + '/' + at])
      if (chunk === null) throw new Error('a chunk is missing')
      bytes.set(chunk.subarray(0, bytes.length - at * CHUNK), at * CHUNK)
    }
    return bytes
  }
}`

const notes = (form: string, text: string): string => `
import type { ObjectContext } from 'upstart-peer'
${form && "import { nextForm } from 'upstart-peer/forms'\nimport Former from '../v1/Notes.ts'"}
export default class Notes {
  ${form}
  static methods = { put: 'mutator', get: 'observer' } as const
  readonly context: ObjectContext
  constructor(context: ObjectContext) { this.context = context }
  put(name: string, value: string): void { this.context.state.put('note/' + name, value) }
  get(name: string): string { return (this.context.state.get('note/' + name) as any)${text}.trim() }
}`
const FORM = `static form = nextForm(Former, { 'note/': { from: (text: string) => ({ text }), to: ({ text }: { text: string }) => text } })`

const CHANGES = { Larger: { chunkKib: 512 }, Moved: { shifts: [1] }, Correct: { shifts: [1, 0] } }
const NAMES = Object.keys(CHANGES)

const definition = (version: number, classes: object): string => `
import { defineUpgrade } from 'upstart-peer'
export default defineUpgrade(${JSON.stringify({ version, description: 'files', classes })})`

describe('a rehearsal of a sharded system with large values', function () {
  this.timeout(600_000)
  let site: Site
  let peers: string[]
  let storesBefore: unknown[]
  const results = new Map<string, RehearsalResult>()

  const call = (peer: string, className: string, method: string, ...args: any[]) =>
    site.client.call({ class: className, version: 1, method, args, to: { peer }, timeoutMs: 60_000 })
  const countStores = (): Promise<unknown[]> => Promise.all(peers.map((peer) => call(peer, 'Chunks', 'stores')))

  function writeVersions(): void {
    const write = (path: string, text: string): void => writeFileSync(site.at(path), text)
    const classes = (more: object) => Object.fromEntries(NAMES.map((one) => [one, { object: `./${one}.js`, ...more }]))
    for (const directory of ['v1', 'v2']) mkdirSync(site.at(directory))
    for (const [name, change] of Object.entries(CHANGES)) {
      write(`v1/${name}.js`, files(name))
      write(`v2/${name}.js`, files(name, change))
    }
    write('v1/Chunks.js', CHUNKS)
    write('v1/Notes.ts', notes('', ''))
    write('v2/Notes.ts', notes(FORM, '.body'))
    const Notes = { object: './Notes.ts' }
    write('v1/upgrade.js', definition(1, { ...classes({}), Notes, Chunks: { object: './Chunks.js' } }))
    const rehearse = 'canaries'
    write('v2/upgrade.js', definition(2, { ...classes({ past: 'subtype', rehearse }), Notes: { ...Notes, rehearse } }))
  }

  async function upload(peer: string): Promise<void> {
    await call(peer, 'Notes', 'put', 'secret-note', 'text')
    await call(peer, 'Notes', 'get', 'secret-note')
    const bytes = new Uint8Array(createHash('shake256', { outputLength: 1_300_000 }).update('seed').digest())
    for (const className of NAMES) {
      await call(peer, className, 'put', 'secret-file', bytes)
      await call(peer, className, 'get', 'secret-file')
      await call(peer, className, 'touch')
    }
  }

  function collectResults(status: Status): boolean {
    for (const [object, result] of status.peers.flatMap(({ rehearsals = {} }) => Object.entries(rehearsals)))
      if (result.scope === 'all') results.set(object, result)
    return results.size === NAMES.length + 1
  }

  before(async function () {
    if ((await trySandbox()).bwrap === null) return this.skip() // lacks: bubblewrap
    site = await Site.create()
    writeVersions()
    await site.upstart('pack v1 --no-check -o v1.upgrade')
    await site.upstart('pack v2 --no-check --parent v1.upgrade -o v2.upgrade')
    for (const name of ['a', 'b']) await site.start(name)
    await site.until('both peers are known', (status) => status.peers.length === 2)
    peers = (await site.client.status()).peers.map(({ peer }) => peer)
    await site.upstart('roster --group g')
    await site.upstart('inject v1.upgrade')
    for (const object of [...NAMES, 'Notes', 'Chunks']) await site.untilRuns(object, 1)
    for (const peer of peers) await upload(peer)
    storesBefore = await countStores()
    await using _ = new Traffic((step) => call(peers[step % 2]!, 'Correct', 'get', 'secret-file'), 500)
    await site.upstart('inject v2.upgrade')
    await site.until('each class has been rehearsed', collectResults)
  })
  after(() => site?.close())

  it('Q48: finds a changed chunk size in a response above 1 MiB', () => {
    assert.match(results.get('Larger')!.findings.join(), /^get: 1 of 1 call got a different response after the upgrade/)
  })

  it('Q48: tells a wrong placement from one that falls back to the old place', () => {
    assert.match(results.get('Moved')!.findings.join(), /^get: 1 of 1 call failed instead of succeeding/)
    assert.deepEqual(results.get('Correct')!.findings, [])
    assert.match(results.get('Correct')!.compared!, /^1 read, .* with the rollback/)
  })

  it('Q49: finds a fault of the new class, although all clients use the old one', () => {
    assert.match(results.get('Notes')!.findings.join(), /^get@2: 1 of 1 call failed/)
  })

  it('Q48: calls no mutator of a live object, and does not compare a read that catches the refusal', async () => {
    assert.deepEqual(await countStores(), storesBefore)
    assert.match(results.get('Correct')!.skipped.join(), /touch, because the code calls a mutator/)
  })

  it("publishes no users' data", async () => {
    const logs = site.fleet.daemons.flatMap(({ stderr }) => stderr)
    assert.doesNotMatch(JSON.stringify([await site.client.status(), logs]), /secret-(file|note)/)
  })
})
