/** Which code handles a request in a chain where later versions restore the code of earlier ones. */
import assert from 'node:assert/strict'
import { sharedService } from '../../../../node/library/program/shared-service.ts'
import type { SimulationContext, Value } from '../../../../src/versions/author-api.ts'
import { type Code, link, world } from '../../../src/versions/chain-fixture.ts'

/** Responds with the versions whose code has handled the request. */
class Translating {
  static methods = { http: { kind: 'mutator', concurrent: true } } as const
  readonly context: SimulationContext
  constructor(context: SimulationContext) {
    this.context = context
  }
  async http(step: unknown): Promise<Value> {
    const { version, delegate } = this.context
    return [version, ...((await delegate?.http(step)) ?? [])]
  }
}

describe('restored and reintroduced versions of a service', () => {
  /** @param releases for each version, the earlier versions that have the same code */
  async function waysOf(...releases: number[][]): Promise<number[][]> {
    const links = releases.map((like, at) =>
      link(sharedService(Translating, like) as unknown as Code, at + 1, at + 1 === releases.length ? 'current' : 'past')
    )
    const { call } = await world(links)
    return await Promise.all(links.map(({ version }) => call(version, 'http', { step: 'answer' })))
  }

  it('after a rollback, clients of version 1 reach the program without translation', async () => {
    assert.deepEqual(await waysOf([], [], [1]), [[3], [2, 3], [3]])
  })

  it('after the fix, clients of version 2 need no translation, and other clients are translated once', async () => {
    assert.deepEqual(await waysOf([], [], [1], [2]), [[3, 4], [4], [3, 4], [4]])
  })
})
