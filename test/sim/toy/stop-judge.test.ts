import assert from 'node:assert/strict'
import { type Observation, StopJudge } from '../../../sim/toy/stop-judge.ts'

/** Judges events such as "a stop" or "b work exempt", one per second, in a group whose three members serve. */
function judge(events: string, limit = 1): string[] {
  const stops = new StopJudge({ limit, noticeMs: 1500 })
  return `a serving, b serving, c serving, ${events}`.split(', ').flatMap((event, at) => {
    const [member, what, exempt] = event.split(' ')
    return stops.observe({ atMs: at * 1000, member, what, isExempt: exempt !== undefined } as Observation) ?? []
  })
}

describe('the judge of planned stops', () => {
  for (const [events, verdict] of [
    ['a stop, a exited, a started, b stop', 'b was serving and is stopped, although a is in a planned stop'],
    ['d stop, c serving, b stop', 'b was serving and is stopped, although d is in a planned stop'],
    ['d started, d stop, d exited, d started, b stop', 'b was serving and is stopped, although d is in a planned stop'],
    ['a drain, b drain', 'b was serving and is drained, although a is drained'],
    ['a work, a serving, b stop', 'b was serving and is stopped, although a is under maintenance'],
    ['a work exempt, c serving, b stop', 'b was serving and is stopped, although a is under maintenance'],
    ['a exited, c serving, b work', 'b was serving and is taken for maintenance, although a has no process']
  ] as const)
    it(`rejects: ${events}`, () => assert.deepEqual(judge(events), [verdict]))

  for (const events of [
    'a drain, a stop, a exited, a started, a serving, b stop',
    'a work, a work-ended, b work',
    'a exited, b stop',
    'd stop, d started, b stop',
    'a stop, b stop exempt',
    'a stop, b not-serving, b stop',
    'a stop, a removed, b stop'
  ])
    it(`accepts: ${events}`, () => assert.deepEqual(judge(events), []))

  it('allows as many stops as the limit', () => assert.equal(judge('a stop, b stop, c stop', 2).length, 1))
})
