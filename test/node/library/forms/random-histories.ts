/** Runs random histories of calls, upgrades, kills and retirements, and compares the results with a sequential model. */
import assert from 'node:assert/strict'
import { isDeepStrictEqual } from 'node:util'
import { RESERVED } from '../../../../node/library/forms/side-rows.ts'
import type { Generator } from '../../../../src/prng.ts'
import { type PlannedVersion, type Row, randomRow, SequentialObject, withoutRefusedText } from './random-forms.ts'

/** The object under test, across all its upgrades. */
export interface Subject {
  call(version: number, method: string, ...args: unknown[]): Promise<any>
  /** Runs the host's background work between two calls. */
  work?(): Promise<void>
  /** Kills and restarts the object. */
  restart(): Promise<void>
  /** Upgrades to a later version and returns it, or returns undefined if there is none. */
  upgrade(draw: Generator): Promise<number | undefined>
  /** Retires some old versions. */
  retire?(draw: Generator): Promise<void>
  /** Whether a version is served. @default all versions are served */
  serves?(version: number): boolean
}

export interface HistoryInit {
  /** The name to use in failure messages. */
  title: string
  plan: readonly PlannedVersion[]
  /** Maps a version to an earlier version with the same class, whose callers see the same entries. @default none */
  same?: ReadonlyMap<number, number>
  /** The version with the methods `mark` and `marked`. @default none */
  marking?: number | undefined
  steps: number
}

/** The empty key is included because it is a prefix of every other key. */
const KEYS = ['p', 'q', 'pq', '']

export async function playHistory(draw: Generator, subject: Subject, init: HistoryInit): Promise<void> {
  const { title, plan, same = new Map<number, number>(), marking, steps } = init
  const expected = new SequentialObject(plan)
  const versions = [...plan.map(({ version }) => version), ...same.keys()].sort((a, b) => a - b)
  const typeOf = (version: number): number => same.get(version) ?? version
  const history: string[] = []
  const served = () => versions.filter((version) => subject.serves?.(version) ?? true)
  let current = 1
  let mark: string | null = null
  /** Whether a class between the caller's version and the object's rejects what the call has written. */
  const isRefused = (version: number, changed: ReadonlyMap<number, readonly Row[]>) =>
    version < current &&
    expected
      .wayBetween(typeOf(version), typeOf(current))
      .some(({ refuses, version: type }) => refuses && !changed.get(type)!.every((row) => withoutRefusedText('', row)))

  async function isAsExpected(): Promise<boolean> {
    for (const version of served())
      if (!isDeepStrictEqual(await subject.call(version, 'all'), expected.all(typeOf(version)))) return false
    return true
  }

  async function change(version: number): Promise<void> {
    const type = typeOf(version)
    const { kinds } = plan.find((planned) => planned.version === type)!
    const kind = draw.below(kinds.length)
    const key = KEYS[draw.below(KEYS.length)]!
    const place = kinds[kind]!.name + key
    const method = ['remove', 'put', 'replace', 'replace'][draw.below(4)]!
    const found = expected.get(type, kind, key)
    const isWrittenAgain = found !== undefined && draw.below(5) === 0
    const written = isWrittenAgain ? found : randomRow(draw, found, firstRow(plan, type, kind))
    const row = method === 'remove' ? undefined : written
    const { changed, undo } = expected.try(() => {
      if (method !== 'put') expected.put(type, kind, key, undefined)
      if (row !== undefined) expected.put(type, kind, key, row)
    })
    const end = draw.below(8)
    const throws = method === 'replace' && end === 0
    const call = subject.call(version, method, place, ...(row === undefined ? [] : [row, throws]))
    history.push(`${method}${throws ? ', throws' : ''} ${place}@${version} ${JSON.stringify(row)}`)
    if (throws || isRefused(version, changed)) {
      undo()
      await assert.rejects(call, throws ? /told to/ : { name: 'Disallowed' }, history.slice(-12).join('; '))
    } else if (end === 1) {
      history.push('killed meanwhile')
      const ended = call.then(
        () => true,
        () => false
      )
      for (let turns = draw.below(30); turns > 0; turns--) await null
      await subject.restart()
      expected.start(typeOf(current))
      // If the call got no response, it may or may not have taken effect, but all versions must agree.
      if (!(await ended) && !(await isAsExpected())) {
        undo()
        expected.start(typeOf(current))
      }
    } else {
      const answer = await call
      if (method === 'replace') assert.deepEqual(answer, found ?? null)
    }
  }

  /** Lists some of the entries and checks them. */
  async function look(version: number): Promise<void> {
    const all = expected.all(typeOf(version))
    const [some] = all.length === 0 ? ['a/'] : all[draw.below(all.length)]!
    const options = {
      ...(draw.below(2) === 0 ? {} : { prefix: some.slice(0, draw.below(some.length + 1)) }),
      ...(draw.below(2) === 0 ? {} : { after: draw.below(2) === 0 ? some : some.slice(0, -1) }),
      ...(draw.below(2) === 0 ? {} : { limit: draw.below(3) })
    }
    const { prefix = '', after = '', limit = all.length } = options
    assert.deepEqual(
      await subject.call(version, 'all', options),
      all.filter(([key]) => key.startsWith(prefix) && key > after).slice(0, limit),
      `${title}, version ${version}, ${JSON.stringify(options)}: ${history.slice(-12).join('; ')}`
    )
  }

  /** Tries to reach side rows. */
  async function trespass(version: number): Promise<void> {
    const key = `${RESERVED}${version}/0/${plan[0]!.kinds[0]!.name}p`
    history.push(`reserved key@${version}`)
    for (const method of ['put', 'remove']) await assert.rejects(subject.call(version, method, key, {}), /reserved/)
    assert.deepEqual(await subject.call(version, 'all', { prefix: RESERVED }), [])
  }

  // Starts all simulation objects.
  assert(await isAsExpected())
  for (let step = 0; step < steps; step++) {
    await subject.work?.()
    const version = served()[draw.below(served().length)]!
    const isMarking = marking !== undefined && served().includes(marking)
    const action = draw.below(16)
    if (action === 3) await trespass(version)
    else if (action === 4 && isMarking) {
      mark = `mark ${step}`
      history.push(mark)
      await subject.call(marking, 'mark', mark)
    } else if (action === 0 || action === 5) {
      const next = await subject.upgrade(draw)
      if (next !== undefined) expected.start(typeOf(next))
      current = next ?? current
      history.push(`upgrade to ${current}`)
    } else if (action === 1) {
      history.push('kill')
      await subject.restart()
      expected.start(typeOf(current))
    } else if (action === 2 && subject.retire !== undefined) {
      await subject.retire(draw)
      history.push(`the oldest version is ${served()[0]}`)
    } else await change(version)
    if (isMarking && served().includes(marking))
      assert.equal(await subject.call(marking, 'marked'), mark, `${title}: ${history.slice(-12).join('; ')}`)
    for (const one of served())
      assert.deepEqual(
        await subject.call(one, 'all'),
        expected.all(typeOf(one)),
        `${title}, version ${one}: ${history.slice(-12).join('; ')}`
      )
    await look(Math.max(version, served()[0]!))
  }
}

/** Returns the initial value for an entry of a version. */
function firstRow(plan: readonly PlannedVersion[], version: number, kind: number): Row {
  const one = new SequentialObject(plan)
  one.put(1, kind, 'x', { n: 1, text: 't' })
  return one.get(version, kind, 'x')!
}
