/** SPEC H16: `upstart-peer/testing` keeps and refuses the same values as a peer with a new bundle. */
import assert from 'node:assert/strict'
import { createTestGroup, runTransform } from '../../../../node/authoring/testing/index.ts'
import { mutator, observer, Replicated } from '../../../../node/library/replicated/index.ts'
import { assertSameValue, CHANGED, EXACT, REFUSED } from '../../base/encoding/odd-values.ts'

const ALL: Record<string, any> = { ...EXACT, ...CHANGED, ...REFUSED }

class Plain {
  static methods = {
    put: 'mutator',
    get: 'observer',
    send: { kind: 'observer', concurrent: true },
    echo: 'observer'
  } as const
  static calls = { Shop: 1 }
  readonly context: any
  constructor(context: any) {
    this.context = context
  }
  put(name: string) {
    this.context.state.put(name, { value: ALL[name] })
  }
  get(name: string) {
    return this.context.state.get(name)
  }
  send(name: string) {
    return this.context.object('Shop').echo({ value: ALL[name] })
  }
  echo(value: unknown) {
    return value
  }
}

class Shared extends Replicated {
  static override methods = { ...Replicated.methods, put: mutator, get: observer }
  static override calls = { Shop: 1 }
  put(name: string) {
    return this.change(name, () => [{ value: ALL[name] }, null])
  }
  get(name: string) {
    return this.read(name)
  }
}

describe('odd values in a test group', () => {
  for (const object of [Plain, Shared])
    it(`H16: the state of the class ${object.name} keeps a value exactly or refuses it`, async () => {
      await using group = await createTestGroup({ classes: { Shop: { object } }, peers: object === Shared ? 3 : 1 })
      const writer = group.peers[0]!.object('Shop')
      const reader = group.peers.at(-1)!.object('Shop')
      for (const [name, value] of Object.entries(ALL)) {
        if (name in EXACT) await writer.put(name)
        else await assert.rejects(writer.put(name), { name: 'ApplicationError' }, name)
        assertSameValue((await reader.get(name)) ?? null, name in EXACT ? { value } : null, name)
      }
    })

  it('H16: a call between objects carries an argument exactly, or is not sent', async () => {
    await using group = await createTestGroup({ classes: { Shop: { object: Plain } } })
    const shop = group.peers[0]!.object('Shop')
    for (const [name, value] of Object.entries(ALL))
      if (name in EXACT) assertSameValue(await shop.send(name), { value }, name)
      else await assert.rejects(shop.send(name), { name: 'ApplicationError' }, name)
  })

  it('H16: a migration cannot write a value that would be changed', async () => {
    const run = runTransform((context) => context.past.state.put('key', ALL['instance']), { old: {} })
    await assert.rejects(run, { name: 'Malformed' })
  })
})
