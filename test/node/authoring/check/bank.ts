/** A bank whose accounts are spread over the peers, and changes to it. Transfers wait in an outbox, from which a timer sends them. */
import type { Version } from './authored-upgrades.ts'

const BANK = `
export type Account = { owner: string; euros: number; isFrozen: boolean }
export type Transfer = { from: string; to: string; euros: number }
export default class Store {
  static methods = {
    open: 'mutator', deposit: 'mutator', freeze: 'mutator', transfer: 'mutator', account: 'observer',
    move: { kind: 'mutator', concurrent: true }, adopt: 'mutator', drop: 'mutator', credit: 'mutator', settle: 'mutator'
  } as const
  static calls = { Store: 1 }
  context: any
  state: any
  timer: any
  constructor(context: any) { this.context = context; this.state = context.state }
  start(): void { this.timer = setInterval(() => this.sendAll(), 500) }
  stop(): void { clearInterval(this.timer) }
  at(peer: string) { return this.context.object('Store', { to: { peer } }) }
  other(peer: string): string {
    if (!this.context.members().some((one) => one.peer === peer && !one.self)) throw new Error('no such peer')
    return peer
  }
  must(name: string): Account {
    if (this.account(name) === null) throw new Error('no such account')
    return this.account(name)!
  }
  open(name: string): void { if (this.account(name) === null) this.adopt({ owner: name, euros: 0, isFrozen: false }) }
  deposit(name: string, amount: number): void { this.adopt({ ...this.must(name), euros: this.must(name).euros + amount }) }
  freeze(name: string): void { this.adopt({ ...this.must(name), isFrozen: true }) }
  account(name: string): Account | null { return this.state.get('account/' + name) ?? null }
  adopt(account: Account): void { this.state.put('account/' + account.owner, account) }
  drop(name: string): void { this.state.delete('account/' + name) }
  async move(name: string, peer: string): Promise<void> {
    await this.at(this.other(peer)).adopt(this.must(name))
    await this.context.self.drop(name)
  }
  transfer(from: string, to: string, peer: string, amount: number): void {
    if (amount <= 0 || this.must(from).euros < amount) throw new Error('not enough money')
    const number = (this.state.get('sent') ?? 0) + 1
    this.state.put('sent', number)
    this.adopt({ ...this.must(from), euros: this.must(from).euros - amount })
    this.state.put('out/' + number, { peer: this.other(peer), from, to, euros: amount })
  }
  async sendAll(): Promise<void> {
    for (const [key, { peer, ...transfer }] of this.state.entries({ prefix: 'out/' }))
      try {
        const isAccepted = await this.at(peer).credit(this.context.peer + key, transfer)
        await this.context.self.settle(key, isAccepted)
      } catch (error) { this.context.log('will retry', { reason: String(error) }) }
  }
  credit(id: string, transfer: Transfer): boolean {
    if (this.state.get('seen/' + id) !== undefined) return this.state.get('seen/' + id)
    const account = this.account(transfer.to)
    const isAccepted = account !== null && !account.isFrozen
    if (isAccepted) this.adopt({ ...account, euros: account.euros + transfer.euros })
    this.state.put('seen/' + id, isAccepted)
    return isAccepted
  }
  settle(key: string, isAccepted: boolean): void {
    const transfer = this.state.get(key)
    const account = transfer && this.account(transfer.from)
    if (account && !isAccepted) this.adopt({ ...account, euros: account.euros + transfer.euros })
    this.state.delete(key)
  }
}`

/** Replaces parts of the bank's code, each of which must be there. */
function edited(edits: Record<string, string>): string {
  return Object.entries(edits).reduce((code, [before, after]) => {
    if (!code.includes(before)) throw new Error(`the bank has no ${before}`)
    return code.replaceAll(before, after)
  }, BANK)
}

function withForm(rules: string, edits: Record<string, string>): Version {
  const head = "import { nextForm } from 'upstart-peer/forms'\nimport Former from '../v1/store.ts'"
  const form = {
    'static calls = { Store: 1 }': `static calls = { Store: 2 }\nstatic form = nextForm(Former, ${rules})`
  }
  return { code: head + edited({ ...form, ...edits }) }
}

export const FIRST: Version = { code: BANK }

const RENAMED = { 'credit:': 'receive:', 'credit(': 'receive(' }

const IN_CENTS = {
  'to: string; euros: number }': 'to: string; cents: number }',
  'to, euros: amount }': 'to, cents: amount * 100 }',
  'transfer.euros': 'transfer.cents / 100'
}
const queueInCents = (factor: number) =>
  `{ 'out/': { from: ({ euros, ...rest }) => ({ ...rest, cents: euros * ${factor} }), to: ({ cents, ...rest }) => ({ ...rest, euros: cents / ${factor} }) } }`

const WITH_PLAN = {
  'isFrozen: boolean }': 'isFrozen: boolean; plan: string }',
  'open(name: string)': 'open(name: string, plan: string)',
  'isFrozen: false }': 'isFrozen: false, plan }'
}

/** Version 2 replies with a word. @param reply what the future adapter makes of the old reply */
function withWords(reply: string): Version {
  const adapter = (served: string, body: string) => `import { adapterOf } from 'upstart-peer'
import Served from '${served}'
const forwards = ['open', 'deposit', 'freeze', 'transfer', 'account', 'move', 'adopt', 'drop', 'settle']
export default class extends adapterOf(Served, { forwards }) {
  async credit(id, transfer) { const reply = await this.context.delegate.credit(id, transfer); return ${body} }
}`
  return {
    code: edited({
      'Store: 1': 'Store: 2',
      'transfer: Transfer): boolean {': "transfer: Transfer): 'accepted' | 'refused' {",
      "return this.state.get('seen/' + id)": "return this.state.get('seen/' + id) ? 'accepted' : 'refused'",
      'return isAccepted': "return isAccepted ? 'accepted' : 'refused'",
      'settle(key, isAccepted)': "settle(key, isAccepted === 'accepted')"
    }),
    fields: "past: './past.ts', future: './future.ts', access: { credit: { classes: ['Store'] } }",
    files: { 'past.ts': adapter('../v1/store.ts', "reply === 'accepted'"), 'future.ts': adapter('./store.ts', reply) }
  }
}

const WITH_LOOKUP = {
  "account: 'observer',": "account: 'observer', balanceOn: { kind: 'observer', concurrent: true },",
  '  drop(name': `  cache = new Map()
  async balanceOn(name: string, peer: string): Promise<number> {
    return (await this.at(this.other(peer)).account(name))?.euros ?? -1
  }
  drop(name`
}

/** A bank that reads the accounts of other peers. */
export const FIRST_WITH_LOOKUP: Version = { code: edited(WITH_LOOKUP) }

export const withCachedLookup = (lifetimeMs: number): Version => ({
  code: edited({
    ...WITH_LOOKUP,
    'return (await this.at(this.other(peer)).account(name))?.euros ?? -1': `const kept = this.cache.get(name + peer)
    if (kept?.until > Date.now()) return kept.euros
    const euros = (await this.at(this.other(peer)).account(name))?.euros ?? -1
    if (euros >= 0) this.cache.set(name + peer, { euros, until: Date.now() + ${lifetimeMs} })
    return euros`
  }),
  fields: "past: 'subtype'"
})

/** Version 2 settles the whole outbox in one call. @param settled the keys that it deletes after a round */
const withBatches = (settled: string): Version =>
  withForm('{}', {
    "settle: 'mutator'": "settle: 'mutator', clear: 'mutator'",
    '  async sendAll(': `  clear(keys: string[]): void { for (const key of ${settled}) this.state.delete(key) }
  async sendAll(`,
    "    for (const [key, { peer, ...transfer }] of this.state.entries({ prefix: 'out/' }))": `const sent = [...this.state.entries({ prefix: 'out/' })]
    for (const [key, { peer, ...transfer }] of sent)`,
    'await this.context.self.settle(key, isAccepted)': 'if (!isAccepted) await this.context.self.settle(key, false)',
    "this.context.log('will retry', { reason: String(error) }) }":
      'return }\n    if (sent.length > 0) await this.context.self.clear(sent.map(([key]) => key))'
  })

/** Each mistake with the rule of its finding. */
export const MISTAKES: Record<string, [Version, rule: string]> = {
  'calls a version that lacks the method': [withForm('{}', { ...RENAMED, 'Store: 2': 'Store: 1' }), 'peer call'],
  'raises "calls" without a future adapter': [
    { code: edited({ 'Store: 1': 'Store: 2' }), fields: "past: 'subtype'" },
    'peer call'
  ],
  'lets old code drop a new field': [
    withForm(
      "{ 'account/': { from: (old, last) => ({ ...old, plan: last?.plan ?? 'basic' }), to: ({ plan, ...old }) => old } }",
      WITH_PLAN
    ),
    'lost field'
  ],
  'leaves a queued amount out of a change of units': [withForm(queueInCents(1), IN_CENTS), 'group state'],
  'turns a refusal into a success in an adapter': [withWords("reply === null ? 'refused' : 'accepted'"), 'group state'],
  'has an adapter that throws on a real message': [
    withWords("id.includes('out/') ? id.missing.part : reply ? 'accepted' : 'refused'"),
    'peer call'
  ],
  'hangs if there are other peers': [
    withForm('{}', {
      '    await this.at(this.other(peer)).adopt':
        '    if (this.context.members().length > 0) await new Promise(() => {})\n    await this.at(peer).adopt'
    }),
    'response'
  ],
  'does not start if there are other peers': [
    withForm('{}', { 'start(): void {': 'start(): void { this.context.members()[0]?.name.trim();' }),
    'start'
  ],
  'also clears what was queued while it was sending': [
    withBatches("[...this.state.entries({ prefix: 'out/' })].map(([key]) => key)"),
    'group state'
  ],
  'derives the id of a retry differently': [withForm('{}', { 'peer + key': "peer + ':' + key" }), 'group state']
}

export const CORRECT: Record<string, Version> = {
  'clears the outbox in one call': withBatches('keys'),
  'renames a method between peers': withForm('{}', RENAMED),
  'changes the units of queued messages': withForm(queueInCents(100), IN_CENTS),
  'changes a reply, with adapters by hand': withWords("reply ? 'accepted' : 'refused'"),
  'passes a new field through': withForm(
    "{ 'account/': { from: (old) => ({ plan: 'basic', ...old }), to: ({ plan, ...old }) => (plan === 'basic' ? old : { ...old, plan }) } }",
    WITH_PLAN
  ),
  'shows old clients a new field with its default': withForm(
    "{ 'account/': { from: (old) => ({ plan: 'basic', ...old }), to: (account) => account } }",
    WITH_PLAN
  ),
  'retries every ten minutes, newest first': withForm('{}', {
    '500)': '600_000)',
    "this.state.entries({ prefix: 'out/' })": "[...this.state.entries({ prefix: 'out/' })].reverse()"
  }),
  'gives only new messages another id': withForm('{}', {
    'from, to, euros: amount }': "from, to, euros: amount, id: Math.random() + '' }",
    "'out/' + number": "'out/n' + number"
  }),
  'records what only new senders know': withForm('{}', {
    "account: 'observer',": "account: 'observer', sender: 'observer',",
    'key, transfer)\n': 'key, { ...transfer, via: this.context.peer })\n',
    '    return isAccepted':
      "if (transfer.via) this.state.put('via/' + transfer.to, [transfer.via, transfer.from])\nreturn isAccepted",
    '  drop(name': "  sender(name: string): string[] { return this.state.get('via/' + name) ?? [] }\n  drop(name"
  })
}
