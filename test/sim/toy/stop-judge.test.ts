import assert from 'node:assert/strict'
import { type Observation, StopJudge } from '../../../sim/toy/stop-judge.ts'

/** Judges events such as "a stop" or "b work exempt", one per second, in a group whose three members serve. */
function judge(events: string, limit = 1, canReverse = true): string[] {
  const stops = new StopJudge({ limit, noticeMs: 1500, minuteMs: 3500, canReverse })
  return `a serving, b serving, c serving, ${events}`.split(', ').flatMap((event, at) => {
    const [member, what, exempt] = event.split(' ')
    if (member === 'look') return stops.findOverdueDrain(at * 1000) ?? []
    return stops.observe({ atMs: at * 1000, member, what, isExempt: exempt !== undefined } as Observation) ?? []
  })
}

const MINUTE = 'c serving, c serving, c serving'
const HAS_FAILED = 'although a failed a minute ago and does not serve'

describe('the judge of planned stops', () => {
  for (const [events, verdict] of [
    ['a stop, a exited, a started, b stop', 'b was serving and is stopped, although a is in a planned stop'],
    ['d stop, c serving, b stop', 'b was serving and is stopped, although d is in a planned stop'],
    ['d started, d stop, d exited, d started, b stop', 'b was serving and is stopped, although d is in a planned stop'],
    ['a stop exempt, a exited, a started, b stop', `b was serving and is stopped, ${HAS_FAILED}`],
    [
      'b not-alive, a stop, a exited, a started, b stop',
      'b was serving and is stopped, although a is in a planned stop'
    ],
    ['a drain, b drain', 'b was serving and is drained, although a is drained'],
    ['a drain, a cannot-reverse, b drain', 'b was serving and is drained, although a is drained'],
    ['a drain, a stop, a reversed, b drain', 'b was serving and is drained, although a is in a planned stop'],
    ['a work, a serving, b stop', 'b was serving and is stopped, although a is under maintenance'],
    ['a work exempt, c serving, b stop', 'b was serving and is stopped, although a is under maintenance'],
    ['a exited, c serving, b work', 'b was serving and is taken for maintenance, although a has no process'],
    [`a exited, a started, ${MINUTE}, b stop`, `b was serving and is stopped, ${HAS_FAILED}`],
    [`a not-serving, a not-alive, ${MINUTE}, b stop`, `b was serving and is stopped, ${HAS_FAILED}`],
    [`b not-alive, b ready, a exited, a started, ${MINUTE}, b stop`, `b was serving and is stopped, ${HAS_FAILED}`],
    [`b not-alive, a exited, ${MINUTE}, b stop`, 'b was serving and is stopped, although a has no process'],
    ['b drain, a exited, c serving, b stop', 'b was only drained and is stopped, although a has no process'],
    [`b drain, a exited, a started, ${MINUTE}, look`, `b stays drained, ${HAS_FAILED}`],
    [
      'a work, a removed, a added, c serving, b work',
      'b was serving and is taken for maintenance, although a is under maintenance'
    ]
  ] as const)
    it(`rejects: ${events}`, () => assert.deepEqual(judge(events), [verdict]))

  for (const events of [
    'a drain, a stop, a exited, a started, a serving, b stop',
    'a work, a work-ended, b work',
    'a exited, b stop',
    'd stop, d started, b stop',
    'a stop, b stop exempt',
    'b not-alive, a stop exempt, a exited, a started, b stop',
    'a stop, b not-serving, b stop',
    'a stop, a removed, b stop',
    'a work, a removed, a added, b work',
    'a exited, a started, b stop',
    `a exited, a started, ${MINUTE}, a serving, b stop`,
    `a not-alive, ${MINUTE}, b stop`,
    `a not-serving, ${MINUTE}, b stop`,
    `a exited, a started, ${MINUTE}, b not-alive, b stop`,
    `a exited, a started, ${MINUTE}, b exited, b started, b serving, b stop`,
    'a drain, a reversed, b stop',
    'b drain, a exited, a started, look',
    `b drain, a exited, a started, b serving, ${MINUTE}, look`,
    `b drain, a exited, a started, b cannot-reverse, ${MINUTE}, look`,
    `b drain, b work, a exited, a started, ${MINUTE}, look`
  ])
    it(`accepts: ${events}`, () => assert.deepEqual(judge(events), []))

  it('expects no reversal of a recipe without afterAbort', () =>
    assert.deepEqual(judge(`b drain, a exited, a started, ${MINUTE}, look`, 1, false), []))

  it('allows as many stops as the limit', () => assert.equal(judge('a stop, b stop, c stop', 2).length, 1))
})
