import assert from 'node:assert/strict'
import { mock } from 'node:test'
import { HealthCheckLines } from '../../../../node/peer/processes/health-check-lines.ts'
import type { OutputLine } from '../../../../node/peer/processes/output-log.ts'

const access = (second: number, path = '/health'): string =>
  `127.0.0.1 - - [22/Dec/2026 09:40:${second}] "GET ${path} HTTP/1.1" 200 -`

describe('the lines that log health checks', () => {
  let written: OutputLine[]
  let lines: HealthCheckLines
  const say = (...texts: string[]): void => {
    for (const text of texts) lines.add({ at: '', by: 'Cart@1', text })
  }
  const listTexts = (): string[] => written.flatMap(({ by, text }) => (by === 'peer' ? [] : [text]))
  const listMarked = (): string[] => written.flatMap(({ isHealthCheck, text }) => (isHealthCheck ? [text] : []))

  /** Runs a check that passes. The program prints after its response, as most programs do. */
  async function check(texts: string[], path = '/health'): Promise<void> {
    await lines.watch(path, async () => undefined)
    say(...texts)
    mock.timers.tick(10_000)
  }

  beforeEach(() => {
    mock.timers.enable({ apis: ['setTimeout'] })
    written = []
    lines = new HealthCheckLines((line) => written.push(line))
  })
  afterEach(() => mock.timers.reset())

  const formats: Record<string, (second: number) => string[]> = {
    "Python's http.server": (second) => [access(second)],
    Django: (second) => ['Not Found: /health', `[22/Dec/2026 09:40:${second}] "GET /health HTTP/1.1" 404 179`],
    'morgan, in colour': (second) => [`\x1b[0mGET /health \x1b[32m200\x1b[0m 0.${second} ms - 2\x1b[0m`],
    JSON: (second) => [JSON.stringify({ id: `${second}c-4e1f`, method: 'GET', url: '/health', ms: second / 10 })]
  }
  for (const [name, format] of Object.entries(formats))
    it(`marks the checks after the first, and says so once: ${name}`, async () => {
      for (const second of [10, 25, 30]) await check(format(second))
      assert.deepEqual(listMarked(), [25, 30].flatMap(format))
      assert.deepEqual(listTexts(), [10, 25, 30].flatMap(format))
      assert.equal(written.filter(({ by }) => by === 'peer').length, 1)
    })

  it('leaves other lines unmarked and in order, even if every check has them', async () => {
    const texts = ['before', access(10, '/'), access(10, '/cart'), '3 / 4 done', access(10, '/?page=2')]
    for (const _ of [1, 2]) await check(texts, '/')
    assert.deepEqual(listMarked(), [access(10, '/')])
    assert.deepEqual(listTexts(), [...texts, ...texts])
  })

  const doubts: Record<string, () => Promise<void>> = {
    'it arrives between two checks': async () => say(access(20)),
    'a second request for the path is logged': () => check([access(20), access(21)]),
    'it differs from the line of the previous check': () => check([`${access(20)} the database is slow`]),
    'a client has requested the path': () => {
      lines.onClientProbe()
      return check([access(20)])
    },
    'the check fails': async () => {
      await assert.rejects(lines.watch('/health', () => Promise.reject(new Error('status 500'))))
      say(access(20))
      mock.timers.tick(10_000)
    },
    'the process exits during the check': () =>
      lines.watch('/health', async () => {
        say(access(20))
        lines.flush()
      })
  }
  for (const [doubt, run] of Object.entries(doubts))
    it(`writes a line without a mark if ${doubt}`, async () => {
      await check([access(10)])
      await run()
      assert.ok(listTexts()[1]!.startsWith(access(20)))
      assert.deepEqual(listMarked(), [])
    })
})
