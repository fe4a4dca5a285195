/** Tests requests for pieces that neighbours do not send at once, because their links are slow or they lie (SPEC O7). */
import assert from 'node:assert/strict'
import { BundleTransfer } from '../../../../src/overlay/bundles/transfer.ts'
import { Membership } from '../../../../src/overlay/membership/membership.ts'
import { gossipOf } from '../context.ts'

const COUNT = 64
const TABLE = {
  length: COUNT * 262_144,
  sha256: 'b'.repeat(64),
  pieceLength: 262_144,
  pieces: Array.from({ length: COUNT }, (_, index) => index.toString(16).padStart(64, '0'))
}
const { sha256: bundle } = TABLE

/**
 * Creates a peer that fetches from neighbours with the complete bundle. `told` returns its messages since the last call, in the
 * form `a want 1`.
 */
function fetching(...neighbours: string[]) {
  const { context, gossip } = gossipOf('self', {}, { neighbours })
  const pieces = new BundleTransfer(context, gossip.view, new Membership(context, gossip, undefined))
  pieces.register(TABLE, 1)
  pieces.setPriority(bundle, 1, true)
  const all = new Uint8Array(COUNT / 8).fill(255)
  for (const from of neighbours) pieces.onHave(from, { kind: 'have', bundle, pieces: all })
  const told = () =>
    context.outbox.drain().flatMap((effect) => {
      if (effect.type !== 'send') return []
      const { message, to } = effect
      return message.kind === 'want' || message.kind === 'withdraw'
        ? [{ to, kind: message.kind, index: message.index }]
        : []
    })
  const ask = (now: number) => {
    const next = pieces.ask(now)
    return { next, told: told() }
  }
  const arrive = (from: string, index: number, now: number) => {
    pieces.onPiece(from, { kind: 'piece', bundle, index, bytes: new Uint8Array(1) }, now)
    pieces.onStored({ type: 'piece-stored', bundle, index, from, outcome: 'stored' }, now)
  }
  const promise = (from: string, index: number, waitMs: number, now: number) =>
    pieces.onQueued(from, { kind: 'queued', bundle, index, waitMs }, now)
  return { pieces, ask, arrive, promise, told }
}

describe('requests to neighbours on slow links (SPEC O7)', () => {
  it('a promised piece is not requested elsewhere, however long it takes', () => {
    const { ask, arrive, promise } = fetching('slow')
    const first = ask(0).told
    assert.equal(first.length, 4)
    for (const { index } of first) promise('slow', index, 120_000, 1000)
    for (const now of [10_000, 60_000, 120_000]) assert.deepEqual(ask(now).told, [])
    for (const { index } of first) arrive('slow', index, 121_000)
    assert.deepEqual(
      ask(121_000).told.map(({ kind }) => kind),
      ['want'],
      'only the next one'
    )
  })

  it('a request is abandoned if the neighbour misses its estimate or does not respond', () => {
    const { ask, promise } = fetching('liar', 'silent')
    const requests = ask(0).told
    const ofLiar = requests.filter(({ to }) => to === 'liar')
    for (const { index } of ofLiar) promise('liar', index, 5000, 1000)
    const givenUp = (now: number) => new Set(ask(now).told.flatMap((one) => (one.kind === 'withdraw' ? [one.to] : [])))
    assert.deepEqual([...givenUp(9_999)], [])
    assert.deepEqual([...givenUp(10_000)], ['silent'])
    assert.deepEqual([...givenUp(16_000)], ['liar'])
  })

  it('a request that a neighbour keeps delaying is withdrawn, and moves once the neighbour confirms the withdrawal', () => {
    const { pieces, ask, arrive, promise, told } = fetching('liar', 'honest')
    let requests = ask(0).told
    const [delayed] = requests.filter(({ to }) => to === 'liar')
    let now = 0
    const withdrawn: number[] = []
    for (; now < 600_000 && !pieces.pieceCounts(bundle).every((one) => one === COUNT); now += 1000) {
      for (const { to, kind, index } of requests) {
        if (kind === 'withdraw' && index === delayed!.index) withdrawn.push(now)
        if (to === 'honest' && kind === 'want') arrive('honest', index, now + 100)
        // The neighbour keeps sending estimates, and responds to withdrawals.
        if (to === 'liar' && kind === 'want') promise('liar', index, 1000, now)
        if (to === 'liar' && kind === 'withdraw') pieces.onLack('liar', { kind: 'lack', bundle, index }, now)
      }
      requests = [...told(), ...ask(now + 500).told]
    }
    assert.ok(now < 60_000, `${now} ms, ${pieces.pieceCounts(bundle)}`)
    assert.ok(withdrawn.length > 0)
  })

  it('the last piece is soon requested elsewhere, even if the slow neighbour does not confirm the withdrawal', () => {
    const { pieces, ask, arrive, promise } = fetching('dead')
    const last = COUNT - 1
    for (let index = 0; index < last; index++) arrive('dead', index, 0)
    assert.deepEqual(ask(0).told, [{ to: 'dead', kind: 'want', index: last }])
    promise('dead', last, 1_800_000, 1000)
    ask(10_000)
    pieces.onHave('other', { kind: 'have', bundle, pieces: new Uint8Array(COUNT / 8).fill(255) })
    const { next, told } = ask(20_000)
    assert.deepEqual(told, [{ to: 'dead', kind: 'withdraw', index: last }])
    assert.equal(next, 30_000)
    assert.ok(ask(next).told.some(({ to, kind }) => to === 'other' && kind === 'want'))
  })

  it('a late piece is stored, cancels the newer request for it, and updates the response time of its sender', () => {
    const { ask, arrive, told } = fetching('old', 'other')
    const [first] = ask(0).told.filter(({ to }) => to === 'old')
    const again = ask(10_000).told.filter(({ kind, index }) => kind === 'want' && index === first!.index)
    arrive('old', first!.index, 20_000)
    const withdrawn = told().filter(({ index }) => index === first!.index)
    assert.deepEqual(
      withdrawn,
      again.map(({ to, index }) => ({ to, kind: 'withdraw', index }))
    )
    const next = ask(20_000).told.filter(({ to, kind }) => to === 'old' && kind === 'want')
    assert.ok(next.length > 0)
    const isGivenUp = (now: number) =>
      ask(now).told.some(({ to, kind, index }) => to === 'old' && kind === 'withdraw' && index === next[0]!.index)
    assert.equal(isGivenUp(79_999), false)
    assert.equal(isGivenUp(80_000), true)
  })

  it('a request does not time out while bytes arrive from its neighbour, although no estimate does', () => {
    const { pieces, ask } = fetching('slow', 'silent')
    ask(0)
    const givenUpAt = new Map<string, number>()
    for (let now = 1_000; now <= 60_000; now += 1_000) {
      if (now <= 40_000) pieces.onReceiving('slow', now)
      for (const { to, kind } of ask(now).told) if (kind === 'withdraw' && !givenUpAt.has(to)) givenUpAt.set(to, now)
    }
    assert.deepEqual(Object.fromEntries(givenUpAt), { silent: 10_000, slow: 50_000 })
  })

  it('a piece that arrives in place of a requested one is requested elsewhere only if its sender falls silent', () => {
    const { pieces, ask, arrive } = fetching('origin', 'other')
    const first = ask(0).told
    const index = [0, 1, 2].find((one) => first.every((request) => request.index !== one))!
    pieces.onReceiving('origin', 100, { bundle, index })
    const open = first.filter(({ to }) => to === 'other')
    let requestedAt = 0
    for (let now = 200; now < 20_000 && requestedAt === 0; now += 10) {
      for (const request of open.splice(0)) arrive('other', request.index, now)
      open.push(...ask(now).told.filter(({ to, kind }) => to === 'other' && kind === 'want'))
      if (open.some((request) => request.index === index)) requestedAt = now
    }
    assert.equal(requestedAt, 10_100)
  })

  it('responses that arrived while this peer was not running are read before their requests time out', () => {
    const { ask, arrive } = fetching('busy', 'other')
    const requests = ask(0).told
    assert.deepEqual(ask(15_000).told, [])
    const [first, ...others] = requests
    arrive(first!.to, first!.index, 15_001)
    const givenUp = ask(16_000).told.flatMap(({ kind, index }) => (kind === 'withdraw' ? [index] : []))
    assert.deepEqual(givenUp.sort(), others.map(({ index }) => index).sort())
  })
})
