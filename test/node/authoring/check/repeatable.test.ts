import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'

/** This script runs in its own process, because it replaces built-in functions of Node. */
const MAKES_UP = `
  const { interceptChance, repeatably } = await import(process.argv[1] + 'repeatable.ts')
  const { codeClock } = await import(process.argv[1] + 'code-clock.ts')
  interceptChance()
  const { randomBytes, randomUUID, randomInt } = await import('node:crypto')
  const madeUp = async () => [
    Math.random(), Date.now(), new Date().toISOString(), crypto.randomUUID(), randomUUID(), randomInt(1000),
    randomBytes(8).toString('hex'), crypto.getRandomValues(new Uint8Array(4)).join()
  ]
  const [one, same, other, another] = [await repeatably(madeUp), await repeatably(madeUp), await madeUp(), await madeUp()]
  const isDate = (await repeatably(async () => new Date(5) instanceof Date)) && new Date(5).getTime() === 5
  const times = () => [Date.now(), new Date().getTime()]
  codeClock.tick()
  const first = times()
  await new Promise((resolve) => setTimeout(resolve, 20))
  const later = times()
  codeClock.tick()
  const next = times()
  codeClock.begin()
  const { setTimeout: wait } = await import('node:timers/promises')
  const ran = []
  const note = (what) => ran.push([what, Date.now() - next[0]])
  setTimeout(note, 60_000, 'once')
  clearTimeout(setTimeout(note, 30_000, 'cleared'))
  const interval = setInterval(note, 50_000, 'often')
  wait(70_000, 'waited').then(note)
  wait(10_000_000, 'long after', { ref: false }).then(note)
  await codeClock.elapse(120_000)
  const passed = Date.now() - next[0]
  clearInterval(interval)
  const inTransform = await repeatably(async () => Date.now() - next[0])
  codeClock.begin()
  const chained = []
  const again = () => setTimeout(() => chained.push(Date.now() - next[0] - passed) && again(), 100.5)
  again()
  await codeClock.elapse(30 * 86_400_000)
  codeClock.begin()
  const [killed, alive, hurried] = [codeClock.spawn(), codeClock.spawn(), []]
  killed.run(() => setInterval(() => hurried.push('killed'), 1))
  alive.run(() => [setTimeout(() => hurried.push('short'), 100), setInterval(() => hurried.push('long'), 600)])
  killed.end()
  await codeClock.hurry(500)
  codeClock.release()
  const machine = Math.abs(Date.now() - performance.timeOrigin - performance.now())
  codeClock.tick()
  const [anew] = times()
  console.log(JSON.stringify({ one, same, other, another, isDate, first, later, next, ran, passed, inTransform, chained, hurried, anew, machine }))`

describe('deterministic time and random numbers', () => {
  const module = new URL('../../../../node/authoring/check/', import.meta.url).href
  let seen: any
  before(() => {
    // The process exits only if the real intervals were cancelled at the end of their history.
    const { stdout } = spawnSync(process.execPath, ['--input-type=module', '-e', MAKES_UP, module], {
      encoding: 'utf8'
    })
    seen = JSON.parse(stdout)
  })

  it('time stands still during a call, and advances before the next call', () => {
    const [now] = seen.first
    assert.deepEqual(
      [seen.first, seen.later, seen.next],
      [
        [now, now],
        [now, now],
        [now + 1, now + 1]
      ]
    )
    assert.ok(seen.machine < 60_000, 'afterwards it is that of the machine')
    assert.equal(seen.anew, now, 'the next history begins at the same time')
  })

  it('timers run when time passes, each at its own time', () => {
    const ran = [
      ['often', 50_000],
      ['once', 60_000],
      ['waited', 70_000],
      ['often', 100_000]
    ]
    assert.deepEqual([seen.ran, seen.passed], [ran, 120_000])
  })

  it('a migration that runs twice sees the time of its history', () => assert.equal(seen.inTransform, 120_000))

  it('a timer that reschedules itself fires exactly at the start and the end, and rarely in between', () => {
    const { chained } = seen
    assert.deepEqual([...chained.slice(0, 3), chained.at(-1)], [100, 200, 300, 30 * 86_400_000])
    assert.ok(chained.length < 200, `${chained.length} runs`)
  })

  it('short timers fire immediately, and the timers of a stopped process never fire', () =>
    assert.deepEqual(seen.hurried, ['short']))

  it('a rerun of a migration generates the same ids and dates, and later code gets new values', () => {
    const { one, same, other, another, isDate } = seen
    assert.deepEqual(one, same)
    assert.equal(new Set([one[3], one[4], other[3], other[4], another[3], another[4]]).size, 6)
    assert.notEqual(other[0], another[0])
    assert.ok(isDate)
  })
})
