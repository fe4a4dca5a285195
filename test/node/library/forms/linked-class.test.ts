/** SPEC V15: the wrapper that `pack` puts around every class. */
import assert from 'node:assert/strict'
import { HOSTED, linkedClass } from '../../../../node/library/forms/linked-class.ts'
import { MemoryStore } from '../../../../src/spec/stages/memory-store.ts'

describe('the wrapper of a class', () => {
  for (const name of HOSTED)
    it(`V15: changes count as unseen only while "${name}" runs, even if it throws`, async () => {
      const seen: boolean[] = []
      const look = () => object.formRead(({ isUnseen }: { isUnseen: boolean }) => seen.push(isUnseen))
      class Failing {
        static methods = {};
        [name]() {
          look()
          throw new RangeError(name)
        }
      }
      const object: any = new (linkedClass(Failing))({ state: new MemoryStore().space('object'), version: 1 })
      await assert.rejects(object[name](), RangeError)
      look()
      assert.deepEqual(seen, [true, false])
    })
})
