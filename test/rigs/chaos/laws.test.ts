/** Shows each judge of `scripts/chaos` a breach of its law, and the nearest case that is none. */
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { Encoded } from '../../../node/base/encoding/encoded-value.ts'
import { ObjectService } from '../../../node/peer/daemon/calls/object-service.ts'
import type { DescribedProblem } from '../../../node/peer/status/problems/problem.ts'
import type { Status } from '../../../node/peer/status/report/status.ts'
import { ServiceClient } from './clients.ts'
import { type CommandResult, judgeCommand } from './command-law.ts'
import { heal, type Look } from './recovery-law.ts'
import type { Sighting } from './services/toy-files.ts'
import { judgeSilence, SILENCE_MS } from './silence-law.ts'
import { judgeStops, type StopEvidence } from './stop-law.ts'
import { judgeTour, RETURNED } from './tour-law.ts'

describe('law 1 on real peers', () => {
  it('an acknowledged write must be readable until its loss is announced', async () => {
    const keys = new Set<string | undefined>()
    let status = 200
    await using server = createServer((request, response) => {
      if (status === 200) keys.add(request.url!.split('/')[2])
      response.writeHead(status).end(JSON.stringify([...keys]))
    }).listen(0, '127.0.0.1')
    await once(server, 'listening')
    const client = new ServiceClient('Files', 'p1', (server.address() as AddressInfo).port)
    assert.ok(await client.write('kept'))
    assert.ok(await client.write('lost'))
    status = 503
    assert.deepEqual([await client.write('refused'), await client.audit()], [false, 'unavailable'])
    status = 200
    assert.equal(await client.audit(), 'complete')
    keys.delete('lost')
    client.forget((key) => key === 'kept')
    assert.partialDeepStrictEqual(await client.audit(), { law: 1 })
    const remind = client.forget((key) => key === 'lost')
    assert.equal(await client.audit(), 'complete')
    remind()
    assert.partialDeepStrictEqual(await client.audit(), { law: 1 })
  })
})

describe('law 2 on real peers', () => {
  /** @param story sightings that are one millisecond apart, each as "MEMBER WHAT [PROCESS]" */
  function judge(story: string, more: Partial<StopEvidence> = {}): number | undefined {
    const journal = `a started, b started, a serving, b serving, ${story}`.split(', ').map((line, atMs) => {
      const [member, what, sender = 1, listed] = line.split(' ')
      return { atMs, member, what, process: Number(sender), isListed: listed === 'listed' } as Sighting
    })
    const limits = { noticeMs: 1, minuteMs: 9, needsBootstrap: false, canReverse: true, untilMs: journal.length }
    return judgeStops({ journal, exemptions: [], ...limits, ...more })?.law
  }

  it('a second member may be taken only after the first one serves again', () => {
    for (const taking of ['drain', 'stop', 'work']) assert.equal(judge(`a ${taking}, b ${taking}`), 2)
    assert.equal(judge('a stop, a exited, a started 2, a serving 2, b stop'), undefined)
  })

  it('an exemption covers only its member and its time', () => {
    const exempting = (member: string, untilMs: number) =>
      judge('a stop, b stop', { exemptions: [{ member, fromMs: 0, untilMs }] })
    assert.deepEqual([exempting('b', 9), exempting('a', 9), exempting('b', 1)], [undefined, 2, 2])
  })

  it('the exit of an earlier process does not make a member count as down', () => {
    assert.equal(judge('a exited, b stop'), 2)
    assert.equal(judge('a started 2, a serving 2, a exited, b stop'), undefined)
  })

  it('a drain has to be reversed if another member has failed, even if nothing else happens', () => {
    const story = 'b ready, b drain, a exited, a started 2'
    assert.deepEqual([judge(story, { untilMs: 99 }), judge(`${story}, a serving 2`, { untilMs: 99 })], [2, undefined])
  })

  it('a member counts again once it has been readmitted', () => {
    assert.equal(judge('a removed, a exited, b stop'), undefined)
    assert.equal(judge('a removed, a exited, a added, b stop'), 2)
  })

  it('a planned stop that makes a bootstrap necessary breaks law 4', () => {
    const story = 'a exited, b not-serving, b stop'
    assert.deepEqual([judge(story), judge(story, { needsBootstrap: true })], [undefined, 4])
  })

  it('a member that has been brought back prevents a bootstrap, even before a roster lists it', () => {
    const judgeReturn = (start: string) =>
      judge(`a exited, a removed, ${start}, a serving 2, b stop`, { needsBootstrap: true })
    assert.deepEqual([judgeReturn('a started 2 listed'), judgeReturn('a started 2')], [undefined, 4])
  })
})

describe('laws 3 and 4 on real peers', () => {
  const HEALTHY: Look = { ailment: undefined, builds: [], current: [], outdated: [], continuesByItself: false }
  const problems = [{ kind: 'unhealthy' } as DescribedProblem]
  const ailment = 'p1 does not serve'

  async function judge(state: Partial<Look>, remediesNeeded = Number.POSITIVE_INFINITY): Promise<number | undefined> {
    let nowMs = 0
    let followed = 0
    const look = async (): Promise<Look> => {
      nowMs += 1000
      return followed >= remediesNeeded ? HEALTHY : { ...HEALTHY, ...state }
    }
    return (await heal({ look, now: () => nowMs, follow: async ({ length }) => length > 0 && ++followed > 0 }))?.law
  }

  it('a stuck fleet without a problem breaks law 3, even if the status promises progress', async () => {
    assert.equal(await judge({ ailment, continuesByItself: true }), 3)
  })

  it('a problem whose cause is over breaks law 3, even if its remedy would end it', async () => {
    assert.equal(await judge({ outdated: problems }, 1), 3)
  })

  it('a status that says that nothing is wrong breaks law 3 if a service has responded to nobody for a minute', async () => {
    const listen = async (nowMs: number, concerns: unknown[], response?: number) => {
      const clients = [{ service: 'Toy', answeredAtMs: 0, call: async () => response }] as const
      const status = async () => ({ concerns, peers: [], unobserved: [] }) as unknown as Status
      return (await judgeSilence({ clients, now: () => nowMs, status }))?.law
    }
    assert.equal(await listen(SILENCE_MS, []), 3)
    assert.equal(await listen(SILENCE_MS - 1, []), undefined)
    assert.equal(await listen(SILENCE_MS, problems), undefined)
    assert.equal(await listen(SILENCE_MS, [], 1), undefined)
  })

  it('remedies that never help break law 4', async () => {
    assert.equal(await judge({ ailment, current: problems }), 4)
    assert.equal(await judge({ ailment, current: problems }, 3), undefined)
  })
})

describe('law 5 on real peers', () => {
  const judge = (code: CommandResult['code'], output: string, json?: CommandResult['json']) =>
    judgeCommand({ args: ['deploy'], code, output, json })?.law

  it('a hang, a stack trace and an internal error break the law', () => {
    assert.equal(judge('hangs', ''), 5)
    assert.equal(judge(1, 'Error: no\n    at run (file:///main.ts:3:9)\n'), 5)
    assert.equal(judge(1, 'upstart: TypeError: x is not a function\n'), 5)
  })

  it('the exit code must agree with the text and the outcome', () => {
    assert.deepEqual(
      [0, 2].map((code) => judge(code, 'upstart: Usage: no\n')),
      [5, undefined]
    )
    assert.deepEqual(
      [0, 6].map((code) => judge(code, 'time is over: after 1s\n')),
      [5, undefined]
    )
    assert.deepEqual(
      [5, 3].map((code) => judge(code, 'version 2\n', { outcome: 'undone' })),
      [5, undefined]
    )
    assert.deepEqual(
      [0, 6].map((code) => judge(code, 'accepted\n', { injected: true, wait: { outcome: 'time is over' } })),
      [5, undefined]
    )
    assert.equal(judge(1, ''), 5)
  })
})

describe('law 6 on real peers', () => {
  it("recognizes a peer's refusals of its own code and of other callers, and no other failure", async () => {
    const call = { version: 1, method: 'build', args: Encoded.of([]), callId: 'one', held: false, timeoutMs: 1 }
    for (const by of ['Notes', undefined]) {
      const refusal = await new ObjectService('Notes', {}).call(call, by, 'p2').catch((error: Error) => error.message)
      assert.equal(judgeTour('p1', refusal)?.law, 6)
    }
    for (const response of [RETURNED, undefined, 'version 1 is retired'])
      assert.equal(judgeTour('p1', response), undefined)
  })
})
