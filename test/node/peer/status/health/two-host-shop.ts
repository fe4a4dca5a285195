/** Follows the requests of an application from the place where they are counted to the status of both of its hosts. */
import assert from 'node:assert/strict'
import { RequestWatch } from '../../../../../node/peer/calls/request-watch.ts'
import { CallMetrics } from '../../../../../node/peer/daemon/calls/call-metrics.ts'
import { ServedCalls } from '../../../../../node/peer/daemon/calls/served-calls.ts'
import { CallError } from '../../../../../src/errors.ts'
import { WINDOW_MS } from '../../../../../src/overlay/protocol/call-sample.ts'
import { canary, guard } from '../../../../../src/schedule/dsl.ts'
import { HOSTS, ServiceHosts } from '../../../../src/overlay/rollout/service-hosts.ts'

/** The JSON of a request and of its response. */
type Bodies = readonly [request: unknown, response: unknown]
type Host = (typeof HOSTS)[number]
/** The number of requests in a window and their status, by method and path. A client that has `left` got no response. */
export type Requests = Record<string, readonly [count: number, status: number | 'left', bodies?: Bodies]>

export const MINUTE = 60_000 / WINDOW_MS
export const GOOD: Requests = { 'GET /orders/7': [10, 200] }
const PROCESS = { application: { startMs: 1, stopMs: 1, longPolls: ['/rooms/*/poll'] } }
const LEFT = new CallError('Cancelled', 'the client has disconnected')
const CANARY = canary({ where: { role: 'peer-a' }, soak: '2m' })

export class Shop extends ServiceHosts {
  error = 'OperationalError: connection refused'
  /** The words that do not occur in the application's code. */
  privateWords: string[] = []
  process: object = PROCESS

  /** Version 1 serves well, and then version 2 reaches both hosts, or only its canary. */
  constructor(isRollingOut = false, before = GOOD) {
    super()
    for (const host of HOSTS) this.network.driver(host).restart({ isLean: false })
    for (const host of HOSTS) this.network.restart(host)
    this.network.join(...HOSTS)
    this.settle()
    this.ship('Shop')
    this.serve(MINUTE, before)
    const constraints = [guard({ unhealthyAbove: 0, worseThanBaseline: true })]
    this.ship('Shop', { constraints, ...(isRollingOut && { when: CANARY }) })
    assert.deepEqual(this.versions('Shop'), [2, isRollingOut ? 1 : 2])
  }

  shipOnTrial(): this {
    this.ship('Shop', { constraints: [guard({ worseThanBaseline: true })], when: CANARY })
    return this
  }

  serve(windows: number, onFirst: Requests, onSecond = onFirst): this {
    for (let window = 0; window < windows; window++) {
      this.#count('peer-a', onFirst)
      this.#count('peer-b', onSecond)
      this.network.run(WINDOW_MS)
    }
    return this
  }

  #count(host: Host, requests: Requests): void {
    const current = this.network.peer(host).queries.objects.get('Shop')!.state.current!
    const metrics = new CallMetrics({ post: (event) => this.network.step(host, event), quoteError: () => this.error })
    const served = new ServedCalls({ metrics, isFailure: (_, status) => status >= 500, now: Date.now })
    const counter = served.counterOf('Shop', { ...current, process: this.process }, 1)
    for (const [line, [count, status, bodies]] of Object.entries(requests))
      for (let sent = 0; sent < count; sent++) {
        const [method, target] = line.split(' ')
        const watch = new RequestWatch(counter, 0, target, method)
        if (bodies) watch.bodies?.request.add(Buffer.from(JSON.stringify(bodies[0])))
        if (bodies) watch.bodies?.response.add(Buffer.from(JSON.stringify(bodies[1])))
        if (status === 'left') watch.onAbandoned(3_000)
        else watch.onResponse({ status, hasLength: true, isEndless: false }, 1)
        watch.end(status === 'left' ? LEFT : undefined, 1)
      }
    metrics.onStopped('Shop', current.attempt)
    const unchecked = this.network.peer(host).queries.objects.get('Shop')!.traffic?.uncheckedWords ?? []
    const words = unchecked.map((word) => [word, this.privateWords.includes(word) ? '*' : word] as const)
    if (words.length > 0) this.network.step(host, { type: 'route-words', object: 'Shop', words })
  }

  alarms(host: Host = 'peer-a') {
    return this.status(host).fleetProblems!.filter(({ kind }) => kind === 'unhealthy' || kind === 'halted')
  }

  /** The number of alarms that each host shows. */
  get counts(): number[] {
    return HOSTS.map((host) => this.alarms(host).length)
  }

  crashWorkers(steady: readonly Host[] = HOSTS): void {
    for (const host of HOSTS) {
      const { version } = this.record(host, 'Shop')
      const wasSteady = steady.includes(host) && ({ wasSteady: true } as const)
      const worker = { name: 'jobs', state: 'crashing', version, fault: this.error, ...wasSteady } as const
      this.network.step(host, { type: 'annex', fields: { workers: { Shop: [worker] } } })
      const crashing = { names: ['jobs'], crashes: 3, reason: this.error }
      this.network.step(host, { type: 'workers', object: 'Shop', version, crashing })
    }
  }
}
