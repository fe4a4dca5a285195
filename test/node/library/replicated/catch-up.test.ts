import assert from 'node:assert/strict'
import type { Entry, Page } from '../../../../node/library/replicated/acceptor.ts'
import { atTime, NO_BALLOT } from '../../../../node/library/replicated/ballot.ts'
import { CatchUp } from '../../../../node/library/replicated/catch-up.ts'

/** Runs a round in a group of five. Each other member has one row, which is named after it. */
async function catchUp(others: Record<string, 'votes' | 'recovers' | 'is down'>): Promise<string[]> {
  const agreed: string[] = []
  const round = new CatchUp<Entry>({
    others: () => Object.keys(others),
    ballotOf: () => NO_BALLOT,
    page: async (peer) => {
      if (others[peer] === 'is down') throw new Error('no response')
      const rows = [[peer, { ballot: atTime(1) }]]
      return { rows, next: null, clock: atTime(1), joined: others[peer] === 'votes' } as Page<Entry>
    }
  })
  await round.roundWithMajority(async (cell) => agreed.push(cell))
  return agreed
}

describe('the round that a peer asks for after a new roster', () => {
  it('E1: it succeeds without a minority', async () => {
    assert.deepEqual(await catchUp({ b: 'is down', c: 'votes', d: 'is down', e: 'votes' }), ['c', 'e'])
  })

  it('E1: a member that is still recovering does not count', async () => {
    await assert.rejects(catchUp({ b: 'is down', c: 'votes', d: 'is down', e: 'recovers' }), { name: 'Unavailable' })
  })
})
