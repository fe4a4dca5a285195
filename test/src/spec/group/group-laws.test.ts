/** SPEC Q44: how the two runs of a group's history are compared. */
import assert from 'node:assert/strict'
import { isWithin, listDifferences } from '../../../../src/spec/group/differences.ts'
import { isKnownToOld, keepDeclared, shortenGroup, shortenToSteps } from '../../../../src/spec/group/group-histories.ts'
import { assess, findIntended } from '../../../../src/spec/group/group-laws.ts'

const observer = { name: 'get', kind: 'observer', result: { kind: 'number' } }
const service = { levels: { old: 0, new: 1 }, versions: [{ methods: [observer] }, { hasPast: true }] }
const callOf = (kind: string, level = 0, more = {}): any => ({
  do: 'call',
  object: { service },
  level,
  method: { kind, result: { kind: 'string' } },
  ...more
})
const ASKED = { outcome: { value: 1 } }
const REFUSED = { kind: 'none', obstacle: 'refused' }

function runOf(calls: any[], values: any[], traffic: any[] = [], changed: any[] = []): any {
  return {
    responses: new Map(
      calls.map((call, at) => [call, values[at] === REFUSED ? REFUSED : { kind: 'value', value: values[at] }])
    ),
    nested: new Map(calls.map((call) => [call, traffic])),
    traces: [0, 1, 2].map(() => ({ calls: traffic, changed: new Map(changed) }))
  }
}

/** Compares a step and two reads, of the old and of the new version. Returns the indexes of the calls that break each law. */
function judge(step: any, mixed: any[], uniform: any[], { traffic = [] as any[], before = [] as any[] } = {}) {
  const calls = [step, callOf('observer', 0), callOf('observer', 1)]
  const history: any = { steps: [...before, step], reads: calls.slice(1) }
  const found = assess({ history, mixed: runOf(calls, mixed, traffic), uniform: runOf(calls, uniform) })
  const indexes = (spots: any[]) => spots.map(({ call }) => calls.indexOf(call))
  return found && [indexes(found.state), indexes(found.fields), found.isDoubtful]
}

describe('Q44: the laws of a group', () => {
  const write = callOf('mutator')
  const paths = (one: unknown, other: unknown) =>
    listDifferences([write], runOf([write], [one]), runOf([write], [other])).map(({ path }) => path)

  it('compares responses by field, lists in any order, and sums up to rounding', () => {
    assert.deepEqual(paths([{ id: 1 }, { id: 2 }], [{ id: 2 }, { id: 1 }]), [])
    assert.deepEqual(paths({ sum: 0.1 + 0.2, at: 1 }, { sum: 0.3, at: 2 }), ['.at'])
    assert.deepEqual(paths([{ id: 1 }], [{ id: 1 }, { id: 1 }]), ['', '[]', '[].id'])
    assert.deepEqual(paths({ id: 1 }, { id: '1' }), ['.id'])
  })

  it('leaves out a varying field with its parts, but not its neighbours', () => {
    const within = ['.at', '.at.day', '.at[]', '.atlas', ''].map((path) =>
      isWithin([{ call: write, path: '.at' }], { call: write, path })
    )
    assert.deepEqual(within, [true, true, true, false, false])
  })

  it('gives a difference to the first law if old clients see it, and otherwise to the second', () => {
    assert.deepEqual(judge(write, [0, 1, 1], [0, 2, 2]), [[1], [], false])
    assert.deepEqual(judge(write, [0, 1, 1], [0, 1, 2]), [[], [2], false])
  })

  it('counts a new observer as an old one if its result type is declared and unchanged', () => {
    const isKnown = (method: object) => isKnownToOld(callOf('observer', 1, { method }))
    assert.equal(isKnown(observer), true)
    assert.equal(isKnown({ ...observer, result: { kind: 'string' } }), false)
    assert.equal(isKnown({ ...observer, name: 'find' }), false)
  })

  it('compares a response that other peers have supplied, unless there was a fault or a delay', () => {
    const cut = { do: 'cut', peer: 'a' }
    assert.deepEqual(judge(write, [0, 1, 1], [9, 1, 1], { traffic: [ASKED] }), [[0], [], false])
    assert.deepEqual(judge(write, [0, 1, 1], [9, 1, 1]), [[], [], true])
    assert.deepEqual(judge(write, [0, 1, 1], [9, 2, 1], { traffic: [ASKED], before: [cut] }), [[1], [], true])
    assert.deepEqual(judge(write, [0, 1, 1], [9, 1, 1], { traffic: [{ outcome: { error: 'Disallowed' } }] }), [
      [],
      [],
      true
    ])
  })

  it('does not compare runs after a refused write, or if the method of an old client means something else', () => {
    assert.equal(judge(write, [REFUSED, 1, 1], [0, 2, 2]), undefined)
    const lowered = callOf('mutator', 1, { asOld: {} })
    assert.equal(judge(lowered, [0, 1, 1], [0, 2, 2]), undefined)
    assert.deepEqual(judge(lowered, [0, 1, 1], [9, 1, 2]), [[], [2], false])
  })

  it('lets a declared change explain a difference only if other code has run for it', () => {
    const ran = (code: string) => runOf([], [], [], [[code, 'Store.add']])
    assert.equal(findIntended({ mixed: ran('new.add'), uniform: ran('old.add') } as any), 'Store.add')
    assert.equal(findIntended({ mixed: ran('old.add'), uniform: ran('old.add') } as any), undefined)
  })

  it('shows old clients only the fields that their version declares', () => {
    const item: any = { kind: 'object', fields: [{ name: 'id', type: { kind: 'number' } }] }
    const list: any = {
      kind: 'union',
      of: [
        { kind: 'list', of: item },
        { kind: 'literal', value: null }
      ]
    }
    assert.deepEqual(keepDeclared([{ id: 1, lang: 'en' }], [list]), [{ id: 1 }])
    assert.deepEqual(keepDeclared({ id: 1, lang: 'en' }, [{ kind: 'unknown' }]), { id: 1, lang: 'en' })
    assert.deepEqual(keepDeclared({ ann: { id: 1, lang: 'en' } }, [{ kind: 'object', fields: [], others: item }]), {
      ann: { id: 1 }
    })
  })

  it('shrinks a history to the steps that matter', async () => {
    const cut = { do: 'cut' }
    const move = { do: 'move', phase: 'new' }
    const steps = [callOf('mutator'), cut, write, move, { do: 'move', phase: 'undone' }, { do: 'heal' }]
    const needed = [cut, write, move]
    const short = await shortenGroup({ steps, last: 'undone' } as any, async (one) =>
      needed.every((step) => one.steps.includes(step))
    )
    assert.deepEqual([short.steps, short.last], [needed, 'new'])
  })

  it('turns the final read that causes a failed call into a step', async () => {
    const object = { service: { levels: { old: 0, new: 1 } } }
    const reads = [callOf('observer'), callOf('observer')]
    const short = await shortenToSteps(
      { objects: [object] } as any,
      { steps: [write], last: 'new', reads } as any,
      async (one) => one.reads.includes(reads[1]!) || (one.steps.at(-2)?.do === 'move' && one.steps.at(-1) === reads[1])
    )
    assert.deepEqual([short.steps, short.reads], [[{ do: 'move', object, phase: 'new' }, reads[1]], []])
  })
})
