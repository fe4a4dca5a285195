/**
 * Draws versions of a content cache whose verdict is known. The first peer has the files, and sends purges from an outbox. Every peer
 * caches them for two minutes, so an expiry hides each mistake before a history ends. No trait changes what clients see.
 */
import type { Generator } from '../../../../src/prng.ts'
import type { Effort, Version } from './authored-upgrades.ts'

/** The ways to write each part of the class correctly. */
const TRAITS = {
  period: ['500', '5_000', '40_000'],
  timer: [
    'this.timer = setInterval(() => this.tick(), PERIOD_MS)',
    'const again = () => { this.timer = setTimeout(() => this.tick().then(again), PERIOD_MS) }; again()'
  ],
  delay: ['', '', 'this.since ??= Date.now(); if (Date.now() < this.since + 7_000) return; this.since = undefined'],
  sending: ['for (const one of due) await send(one)', 'await Promise.all(due.map(send))'],
  tag: ['crypto.randomUUID()', '(Math.random(), crypto.randomUUID())'],
  detour: ['', '', 'await this.origin.stored()']
}

/** The parts of the class that a mistake replaces. */
const RIGHT = {
  load: 'const epoch = this.epoch; const file = await this.origin.file(path)',
  settle: 'if (this.state.get(key)?.number === number) this.state.delete(key)',
  failure: 'return',
  enqueue: 'this.enqueue(path)',
  count: 'await this.context.self.count(this.served(), 1)',
  add: 'this.served() + more',
  life: '120_000',
  lookup: 'path'
}

interface Mistake {
  parts: Partial<typeof RIGHT>
  method: string
  breaksInvariant: boolean
  /** The effort that the mistake needs, if a short check misses it. */
  effort?: Effort
}

export const MISTAKES: Record<string, Mistake> = {
  'fills the cache with a reply that a purge has overtaken': {
    parts: { load: 'const file = await this.origin.file(path); const epoch = this.epoch' },
    method: 'read',
    breaksInvariant: true,
    effort: 'normal'
  },
  'deletes a purge that was queued while it sent the previous one': {
    parts: { settle: 'this.state.delete(key)' },
    method: 'settle',
    breaksInvariant: true
  },
  'drops a purge that has failed': { parts: { failure: '' }, method: 'settle', breaksInvariant: true },
  'sends no purge if the size is unchanged': {
    parts: { enqueue: 'if (old?.body.length !== body.length) this.enqueue(path)' },
    method: 'keep',
    breaksInvariant: true
  },
  'looks a path up without its query string': {
    parts: { lookup: "path.split('?')[0]" },
    method: 'read',
    breaksInvariant: false
  },
  'stores a count that it has read outside of the transaction': {
    parts: { add: 'before + more' },
    method: 'count',
    breaksInvariant: false
  }
}

const codeOf = (parts: typeof RIGHT & Record<keyof typeof TRAITS, string>): string => `const PERIOD_MS = ${parts.period}
export default class Store {
  static methods = {
    publish: { kind: 'mutator', concurrent: true }, read: { kind: 'mutator', concurrent: true }, served: 'observer',
    keep: 'mutator', file: 'observer', stored: 'observer', fill: 'mutator', purge: 'mutator', settle: 'mutator', count: 'mutator',
    size: { kind: 'observer', concurrent: true }, total: { kind: 'observer', concurrent: true },
    isFresh: { kind: 'observer', concurrent: true }
  }
  static calls = { Store: 1 }
  static invariants = ['isFresh']
  constructor(context) { this.context = context; this.state = context.state }
  start(): void { ${parts.timer} }
  stop(): void { clearTimeout(this.timer) }
  at(peer: string) { return this.context.object('Store', { to: { peer } }) }
  get origin() { return this.at(this.context.members()[0].peer) }
  get epoch() { return this.state.get('epoch') ?? 0 }
  list(prefix: string) { return [...this.state.entries({ prefix })] }
  async publish(path: string, body: string): Promise<string> { ${parts.detour}; return await this.origin.keep(path, body) }
  keep(path: string, body: string): string {
    const old = this.file(path)
    this.state.put('file/' + path, { body, tag: ${parts.tag} })
    ${parts.enqueue}
    return this.file(path).tag
  }
  file(path: string): { body: string; tag: string } | null { return this.state.get('file/' + path) ?? null }
  stored(): number { return this.list('file/').length }
  enqueue(path: string): void {
    const number = (this.state.get('queued') ?? 0) + 1
    this.state.put('queued', number)
    for (const { peer } of this.context.members()) this.state.put('out/' + peer + '/' + path, { peer, path, number })
  }
  async tick(): Promise<void> {
    const due = this.list('out/')
    if (this.isSending || due.length === 0) return
    ${parts.delay}
    const send = async ([key, { peer, path, number }]) => {
      try { await this.at(peer).purge(path) } catch { ${parts.failure} }
      await this.context.self.settle(key, number)
    }
    this.isSending = true
    try { ${parts.sending} } finally { this.isSending = false }
  }
  settle(key: string, number: number): void { ${parts.settle} }
  purge(path: string): void { this.state.put('epoch', this.epoch + 1); this.state.delete('cache/' + path) }
  async read(path: string): Promise<string | null> {
    ${parts.count}
    const cached = this.state.get('cache/' + ${parts.lookup})
    if (cached?.until > Date.now()) return cached.body
    ${parts.load}
    if (file !== null) await this.context.self.fill(path, file.body, epoch)
    return file?.body ?? null
  }
  fill(path: string, body: string, epoch: number): void {
    if (epoch === this.epoch) this.state.put('cache/' + path, { body, until: Date.now() + ${parts.life} })
  }
  count(before: number, more: number): void { this.state.put('served', ${parts.add}) }
  served(): number { return this.state.get('served') ?? 0 }
  // These two ask another peer and keep nothing, so they must not distract from the races.
  async size(path: string): Promise<number> { return (await this.origin.file(path))?.body.length ?? 0 }
  async total(): Promise<number> { return await this.origin.stored() }
  async isFresh(): Promise<boolean> {
    for (const [key, { body, until }] of this.list('cache/'))
      if (until > Date.now() && (await this.origin.file(key.slice(6)))?.body !== body) return false
    return true
  }
}`

const ACCESS = `access: { ${['keep', 'fill', 'purge', 'settle', 'count'].map((one) => `${one}: { classes: ['Store'] }`)} }`

/** @param isDeclared whether the method with the mistake is listed under "changes" */
export function drawUpgrade(draws: Generator, mistake?: Mistake, isDeclared = false): [Version, Version] {
  const draw = () => {
    const traits = Object.fromEntries(Object.entries(TRAITS).map(([name, ways]) => [name, draws.pick(ways)]))
    // The check makes no claim about responses while one version still has messages to send.
    return { ...RIGHT, ...(traits as Record<keyof typeof TRAITS, string>), ...(mistake && { delay: '' }) }
  }
  const changes = isDeclared ? `changes: ['${mistake?.method ?? 'read'}'],` : ''
  const intended = isDeclared && mistake === undefined ? { life: '300_000' } : {}
  return [
    { code: codeOf(draw()), fields: ACCESS },
    { code: codeOf({ ...draw(), ...intended, ...mistake?.parts }), fields: `past: 'subtype', ${changes} ${ACCESS}` }
  ]
}
