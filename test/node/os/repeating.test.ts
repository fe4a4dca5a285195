import assert from 'node:assert/strict'
import { setTimeout as delay } from 'node:timers/promises'
import { repeat } from '../../../node/os/repeating.ts'

/** Records the order in which tasks ran, with one list for each turn of the event loop. */
class Turns {
  readonly all: string[][] = []
  #isOpen = false

  note(name: string): void {
    if (!this.#isOpen) {
      this.all.push([])
      this.#isOpen = true
      setImmediate(() => {
        this.#isOpen = false
      })
    }
    this.all.at(-1)!.push(name)
  }
}

describe('periodic tasks', () => {
  it('run at the same moments, regardless of when they were started', async () => {
    const turns = new Turns()
    const ends = [repeat(200, () => turns.note('a'))]
    await delay(130)
    ends.push(repeat(200, () => turns.note('b')))
    ends.push(repeat(400, () => turns.note('c')))
    while (turns.all.flat().filter((name) => name === 'c').length < 3) await delay(50)
    for (const end of ends) end()
    const both = turns.all.filter((names) => names.includes('b'))
    assert.ok(
      both.every((names) => names.includes('a')),
      JSON.stringify(turns.all)
    )
    assert.ok(
      turns.all.filter((names) => names.includes('c')).every((names) => names.length === 3),
      JSON.stringify(turns.all)
    )
    const done = turns.all.length
    await delay(500)
    assert.equal(turns.all.length, done, 'it goes on after its end')
  })

  it('do not run if another task of the same moment has cancelled them', async () => {
    const done: string[] = []
    const ends = ['a', 'b'].map((name) =>
      repeat(100, () => {
        done.push(name)
        for (const end of ends) end()
      })
    )
    while (done.length === 0) await delay(20)
    await delay(250)
    assert.deepEqual(done, ['a'])
  })

  it('run even if another task of the same moment always throws, and that error is not swallowed', async () => {
    const listeners = process.listeners('uncaughtException')
    process.removeAllListeners('uncaughtException')
    const thrown: Error[] = []
    process.on('uncaughtException', (error) => thrown.push(error))
    let done = 0
    const ends = [
      repeat(100, () => {
        throw new Error('its own')
      }),
      repeat(100, () => {
        done += 1
      })
    ]
    try {
      await delay(500)
      assert.ok(done >= 2, `done ${done} times`)
      assert.ok(thrown.length >= 2)
      assert.ok(thrown.every(({ message }) => message === 'its own'))
    } finally {
      for (const end of ends) end()
      process.removeAllListeners('uncaughtException')
      for (const listener of listeners) process.on('uncaughtException', listener)
    }
  })
})
