/** SPEC V15 to V18: classes of several versions that share one state. */
import assert from 'node:assert/strict'
import { readFileSync, writeFileSync } from 'node:fs'
import { createTestGroup } from '../../../../node/authoring/testing/index.ts'
import { nextForm, transformOf } from '../../../../node/library/forms/index.ts'
import { linkedTransform } from '../../../../node/library/forms/linked.ts'
import { RESERVED } from '../../../../node/library/forms/side-rows.ts'
import { StoredEntries } from './stored-entries.ts'

/** Prices in euros. */
class Euros extends StoredEntries {}
/** The same prices in cents, with a currency and a different key prefix. */
class Cents extends StoredEntries {
  static form = nextForm(Euros, {
    'cents/': {
      was: 'price/',
      from: (euros, last) => ({ cents: Math.round(euros * 100), in: last?.in ?? 'EUR' }),
      to: ({ cents }) => cents / 100
    }
  })
  valid(_key: string, { cents }: any): string | undefined {
    return cents < 0 ? 'a price is not negative' : undefined
  }
}

async function withPrices(upgrades: any[], use: (old: any, next: any, peer: any) => Promise<void>): Promise<void> {
  await using group = await createTestGroup({ classes: { Prices: { object: Euros, upgrades } } })
  const [peer] = group.peers
  await use(peer!.object('Prices', 1), peer!.object('Prices', 2), peer)
}

describe('forms', () => {
  for (const isUpgraded of [false, true])
    describe(isUpgraded ? 'after the upgrade' : 'before the upgrade', () => {
      const test = (title: string, use: (old: any, next: any) => Promise<void>) =>
        it(title, () =>
          withPrices([{ object: Cents }], async (old, next, peer) => {
            if (isUpgraded) await peer.upgrade('Prices')
            await use(old, next)
          })
        )

      test('each version reads and writes in its own form', async (old, next) => {
        await old.put('price/a', 1.5)
        assert.deepEqual(await next.get('cents/a'), { cents: 150, in: 'EUR' })
        await next.put('cents/b', { cents: 250, in: 'EUR' })
        assert.equal(await old.get('price/b'), 2.5)
      })

      test('data that the other version cannot represent is preserved and kept up to date', async (old, next) => {
        await next.put('cents/a', { cents: 100, in: 'CHF' })
        assert.deepEqual(await next.get('cents/a'), { cents: 100, in: 'CHF' })
        await old.put('price/a', 2)
        assert.deepEqual(await next.get('cents/a'), { cents: 200, in: 'CHF' })
        await old.put('price/b', 0.1 + 0.2)
        assert.equal(await old.get('price/b'), 0.1 + 0.2)
        await next.put('cents/b', { cents: 31, in: 'EUR' })
        assert.equal(await old.get('price/b'), 0.31)
      })

      test('a change that the other version cannot see leaves its value exactly the same', async (old, next) => {
        await old.put('price/a', 0.1 + 0.2)
        await next.put('cents/a', { cents: 30, in: 'CHF' })
        assert.equal(await old.get('price/a'), 0.1 + 0.2)
        await old.put('price/a', 0.3)
        assert.deepEqual(await next.get('cents/a'), { cents: 30, in: 'CHF' })
      })

      test('rewriting an entry with the same value does not change it for the other version', async (old, next) => {
        await old.put('price/a', 0.1 + 0.2)
        await next.put('cents/a', await next.get('cents/a'))
        assert.equal(await old.get('price/a'), 0.1 + 0.2)
      })

      test('a key that is deleted and added again does not regain its old data', async (old, next) => {
        await next.put('cents/a', { cents: 100, in: 'CHF' })
        await old.remove('price/a')
        assert.equal(await next.get('cents/a'), null)
        await old.put('price/a', 1)
        assert.deepEqual(await next.get('cents/a'), { cents: 100, in: 'EUR' })
      })

      test('a mutator that throws changes nothing, and its error names its own version', async (old, next) => {
        await next.put('cents/a', { cents: 100, in: 'CHF' })
        const message = 'Prices@1.replace: told to'
        await assert.rejects(old.replace('price/a', 3, true), { name: 'ApplicationError', message })
        assert.deepEqual(await next.all(), [['cents/a', { cents: 100, in: 'CHF' }]])
      })

      test('entries are listed in the order of their new keys', async (old, next) => {
        for (const key of ['a', 'd', 'price/1', 'price/2', 'z']) await old.put(key, 1)
        const keys = async (options?: object) => (await next.all(options)).map(([key]: [string]) => key)
        assert.deepEqual(await keys(), ['a', 'cents/1', 'cents/2', 'd', 'z'])
        assert.deepEqual(await keys({ after: 'cents/1', limit: 2 }), ['cents/2', 'd'])
        assert.deepEqual(await keys({ prefix: 'cents/2' }), ['cents/2'])
        assert.deepEqual(await keys({ prefix: 'c' }), ['cents/1', 'cents/2'])
        assert.deepEqual(await keys({ prefix: 'price/' }), [])
      })

      test('neither version can overwrite the entries of the other through a colliding key', async (old, next) => {
        await old.put('price/a', 1)
        const written = next.put('price/a', { cents: 5, in: 'EUR' })
        if (isUpgraded) await written.then(() => assert.rejects(old.all(), /the entry price\/a/))
        else await assert.rejects(written, /the entry price\/a/)
        assert.equal(await old.get('price/a'), 1)
      })
    })

  it('the values of both versions survive the upgrade and a restart', () =>
    withPrices([{ object: Cents }], async (old, next, peer) => {
      await old.put('price/a', 0.1 + 0.2)
      await next.put('cents/b', { cents: 100, in: 'CHF' })
      await peer.upgrade('Prices')
      await peer.restart('Prices')
      assert.equal(await old.get('price/a'), 0.1 + 0.2)
      assert.deepEqual(await next.get('cents/b'), { cents: 100, in: 'CHF' })
      assert.deepEqual(Object.keys(peer.stored('Prices')), ['cents/a', 'cents/b'])
    }))

  it('an old entry that collides with a renamed key fails the upgrade, and the error names the entry', () =>
    withPrices([{ object: Cents }], async (old, _next, peer) => {
      await old.put('cents/a', 1)
      await assert.rejects(peer.upgrade('Prices'), /the entry cents\/a/)
    }))

  it('the new version rejects invalid entries that old callers write', () =>
    withPrices([{ object: Cents }], async (old, next, peer) => {
      await old.put('price/a', -1)
      await peer.upgrade('Prices')
      await assert.rejects(old.put('price/b', -1), { name: 'Disallowed', message: /a price is not negative/ })
      assert.equal(await next.get('cents/b'), null)
      assert.equal(await old.get('price/a'), -1)
    }))

  it('the new version does not validate an entry that the call leaves unchanged in its own format', () =>
    withPrices([{ object: Cents }], async (old, _next, peer) => {
      await old.put('price/a', -1)
      await peer.upgrade('Prices')
      await old.put('price/a', -1.001)
      assert.equal(await old.get('price/a'), -1.001)
    }))

  it('`through` routes an old method to the new class', async () => {
    class Bounded extends StoredEntries {
      static form = nextForm(Euros, {}, { through: { put: 'putPositive' } })
      static override methods = { ...StoredEntries.methods, putPositive: 'mutator' as const }
      putPositive(key: string, value: number): void {
        this.put(key, Math.max(0, value))
      }
    }
    await withPrices([{ object: Bounded }], async (old, _next, peer) => {
      await peer.upgrade('Prices')
      await old.put('price/a', -1)
      assert.equal(await old.get('price/a'), 0)
    })
  })

  it('changes that a class makes in `start` preserve data that only the other version has', async () => {
    class Rising extends Euros {
      start(): void {
        const price = this.get('price/a') as number | null
        if (price !== null) this.put('price/a', price + 1)
      }
    }
    class Next extends StoredEntries {
      static form = nextForm(Rising, Cents.form.entries)
    }
    await using group = await createTestGroup({ classes: { Prices: { object: Rising, upgrades: [{ object: Next }] } } })
    const peer = group.peers[0]!
    const next = peer.object('Prices', 2)
    await next.put('cents/a', { cents: 100, in: 'CHF' })
    await peer.restart('Prices')
    assert.deepEqual(await next.get('cents/a'), { cents: 200, in: 'CHF' })
    await peer.restart('Prices')
    await peer.object('Prices', 1).put('price/a', 5)
    assert.deepEqual(await next.get('cents/a'), { cents: 500, in: 'CHF' })
    await peer.restart('Prices')
    await peer.upgrade('Prices')
    assert.deepEqual(await next.get('cents/a'), { cents: 600, in: 'CHF' })
  })

  describe('a change that the adjacent version cannot see does not affect older versions', () => {
    class Zoned extends StoredEntries {
      static form = nextForm(Cents, {
        'cents/': {
          from: (price, last) => ({ ...price, zone: last?.zone ?? 'hall' }),
          to: ({ zone: _, ...price }) => price
        }
      })
    }
    const next = (price: any) => ({ ...price, zone: `${price.zone}!` })

    it('if it is made in "start" or "stop"', async () => {
      class Changing extends Zoned {
        start(): void {
          this.changeAll(next)
        }
        stop(): void {
          this.changeAll(next)
        }
      }
      await withPrices([{ object: Cents }, { object: Changing }], async (old, second, peer) => {
        await old.put('price/a', 0.1 + 0.2)
        for (const step of ['upgrade', 'upgrade', 'restart', 'restart']) {
          await peer[step]('Prices')
          assert.equal(await old.get('price/a'), 0.1 + 0.2)
        }
        await peer.object('Prices', 3).put('cents/a', { cents: 30, in: 'EUR', zone: 'box' })
        assert.equal(await old.get('price/a'), 0.1 + 0.2)
        await second.put('cents/a', { cents: 31, in: 'EUR' })
        assert.equal(await old.get('price/a'), 0.31)
      })
    })

    it('if it is made in a hand-written migration', async () => {
      class Same extends Zoned {}
      const transform = linkedTransform(({ old, new: { state } }) => {
        for (const [key, price] of old.state.entries()) state.put(key, next(price))
      })
      const upgrades = [{ object: Cents }, { object: Zoned }, { object: Same, past: 'subtype', transform }]
      await withPrices(upgrades, async (old, _second, peer) => {
        await old.put('price/a', 0.1 + 0.2)
        for (const _ of upgrades) await peer.upgrade('Prices')
        assert.deepEqual(await peer.object('Prices', 3).get('cents/a'), { cents: 30, in: 'EUR', zone: 'hall!' })
        assert.equal(await old.get('price/a'), 0.1 + 0.2)
      })
    })
  })

  it('side rows work for keys of the maximum length', () =>
    withPrices([{ object: Cents }], async (old, next, peer) => {
      const name = 'é'.repeat(1018)
      for (const step of [undefined, 'restart', 'upgrade', 'restart']) {
        if (step !== undefined) await peer[step]('Prices')
        else await next.put(`cents/${name}`, { cents: 100, in: 'CHF' })
        assert.deepEqual(await next.all(), [[`cents/${name}`, { cents: 100, in: 'CHF' }]])
      }
      await old.put(`price/${name}`, 0.1 + 0.2)
      assert.deepEqual(await next.get(`cents/${name}`), { cents: 30, in: 'CHF' })
      assert.equal(await old.get(`price/${name}`), 0.1 + 0.2)
    }))

  it('a key that becomes too long fails the upgrade, and the error shows the key and the limit', () => {
    class Longer extends StoredEntries {
      static form = nextForm(Euros, { 'price in euros/': { was: 'price/' } })
    }
    return withPrices([{ object: Longer }], async (old, _next, peer) => {
      await old.put(`price/${'x'.repeat(1018)}`, 1)
      await assert.rejects(peer.upgrade('Prices'), /price\/x+… .* 1024 .* 1033, .* 1024/)
    })
  })

  it('a class can access its private static members through its constructor', async () => {
    class Counting extends StoredEntries {
      static #step = 2
      static override methods = { ...StoredEntries.methods, step: 'observer' as const }
      step(): number {
        return (this.constructor as typeof Counting).#step
      }
    }
    await using group = await createTestGroup({ classes: { Prices: { object: Counting } } })
    assert.equal(await group.peers[0]!.object('Prices')['step'](), 2)
  })

  it('files are preserved', async () => {
    class Noted extends Euros {
      static override methods = { ...StoredEntries.methods, note: 'mutator' as const, noted: 'observer' as const }
      note(text: string): void {
        writeFileSync(`${this.context.directory}/note`, text)
      }
      noted(): string {
        return readFileSync(`${this.context.directory}/note`, 'utf8')
      }
    }
    class Next extends Noted {
      static form = nextForm(Noted)
    }
    const byHand = linkedTransform((context) => transformOf(Next)(context))
    for (const upgrade of [{ object: Next }, { object: Next, transform: byHand }]) {
      await using group = await createTestGroup({ classes: { Notes: { object: Noted, upgrades: [upgrade] } } })
      const peer = group.peers[0]!
      await peer.object('Notes', 1).note('a')
      await peer.upgrade('Notes')
      assert.equal(await peer.object('Notes', 2).noted(), 'a')
      await assert.rejects(peer.object('Notes', 1).noted(), { name: 'ApplicationError', message: /context\.directory/ })
    }
  })

  it('a form can apply to all keys', async () => {
    class Named extends StoredEntries {
      static form = nextForm(Euros, { 'price/': { was: '', from: (euros) => [euros], to: ([euros]) => euros } })
    }
    await withPrices([{ object: Named }], async (old, next, peer) => {
      await old.put('a', 1)
      await next.put('price/b', [2])
      for (const upgrade of [false, true]) {
        if (upgrade) await peer.upgrade('Prices')
        assert.deepEqual(await old.all(), [
          ['a', 1],
          ['b', 2]
        ])
        assert.deepEqual(await next.all(), [
          ['price/a', [1]],
          ['price/b', [2]]
        ])
      }
    })
  })

  it('"valid" receives a copy, and the write fails if "valid" returns a promise', async () => {
    class Waiting extends StoredEntries {
      static form = nextForm(Euros)
      valid(key: string, value: any): unknown {
        value.edited = true
        return key === 'later' ? Promise.resolve(false) : true
      }
    }
    await withPrices([{ object: Waiting }], async (old, next, peer) => {
      await peer.upgrade('Prices')
      await old.put('now', {})
      await assert.rejects(old.put('later', {}), /BadConversion/)
      assert.deepEqual(await next.all(), [['now', {}]])
    })
  })

  it('neither a form nor a migration can produce a reserved key', async () => {
    assert.throws(() => nextForm(Euros, { [RESERVED]: { was: 'a/' } }), { name: 'Malformed' })
    class Stripped extends StoredEntries {
      static form = nextForm(Euros, { '': { was: 'price/' } })
    }
    const transform = linkedTransform(({ new: next }) => next.state.put(`${RESERVED}1/0/a`, 1))
    for (const upgrade of [{ object: Stripped }, { object: Euros, transform }])
      await withPrices([upgrade], async (old, _next, peer) => {
        await old.put(`price/${RESERVED}1/0/a`, 1)
        await assert.rejects(peer.upgrade('Prices'), /reserved/)
      })
  })

  it('external callers cannot access the state through the form methods', () =>
    withPrices([{ object: Cents }], async (old, next) => {
      for (const method of ['formRead', 'formChange'])
        for (const version of [old, next])
          await assert.rejects(version[method]('x'), { name: 'ApplicationError', message: /only adapters/ })
    }))

  it('overlapping prefixes and incomplete rules are rejected', () => {
    assert.throws(() => nextForm(Euros, { 'a/': {}, 'a/b/': {} }), { name: 'Malformed' })
    assert.throws(() => nextForm(Euros, { 'a/': { was: 'c/' }, 'b/': { was: 'c/d/' } }), { name: 'Malformed' })
    assert.throws(() => nextForm(Euros, { 'a/': { from: (value) => value } }), { name: 'Malformed' })
  })
})
