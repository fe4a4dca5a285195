/** Waits in a real process, as `upstart dev` runs it. */
import assert from 'node:assert/strict'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { BuiltClass } from '../../../../node/authoring/dev/built-classes.ts'
import { RunningClass } from '../../../../node/authoring/dev/running-class.ts'
import { Encoded } from '../../../../node/base/encoding/encoded-value.ts'
import type { HostCall } from '../../../../node/peer/process-protocol/host.ts'
import { until } from '../../../harness/fleet.ts'

const SOURCE = `export default class {
  ended = 0
  constructor(context) { this.context = context }
  put(key) { this.context.state.put(key, 'new') }
  count() { return this.ended }
  async news(key) {
    const found = await this.context.waitFor(() => this.context.state.get(key), { prefix: key, timeoutMs: 600_000 })
    this.ended += 1
    return found ?? (this.context.draining.aborted ? 'draining' : 'nothing')
  }
}`

describe('V20 waiting in upstart dev', function () {
  this.timeout(120_000)

  it('a wait is reported to the daemon, and ends with a write, a cancellation and a reload', async () => {
    const directory = mkdtempSync(join(tmpdir(), 'upstart-waiting-'))
    const module = join(directory, 'box.mjs')
    writeFileSync(module, SOURCE)
    const methods = {
      put: { kind: 'mutator' },
      count: { kind: 'observer' },
      news: { kind: 'observer', concurrent: true }
    } as const
    const link = { version: 1, className: 'Box', module, interface: { methods, calls: {} }, intercepts: [] }
    const built: BuiltClass = {
      name: 'Box',
      version: 1,
      links: [{ ...link, role: 'current' }],
      required: 1,
      signatures: new Map(),
      needs: new Map()
    }
    const outward = { call: () => assert.fail(), members: () => [], log: () => undefined }
    const places = { data: join(directory, 'data'), work: join(directory, 'work') }
    const running = new RunningClass({ built, ...places, inspector: undefined, outward })
    const call = async (method: string, key = '', more: Partial<HostCall> = {}) => {
      const request = { version: 1, method, args: Encoded.of([key]), callId: 'id', held: false, timeoutMs: 600_000 }
      return (await running.call({ ...request, ...more })).value
    }
    const beginWait = async (key: string, signal?: AbortSignal) => {
      const wait = { isAllowed: true, hasBegun: false }
      const result = call('news', key, { wait, signal })
      await until('the call waits', () => wait.hasBegun)
      return { result }
    }
    try {
      const written = await beginWait('a')
      await call('put', 'a')
      assert.equal(await written.result, 'new')

      const caller = new AbortController()
      const cancelled = await beginWait('b', caller.signal)
      caller.abort()
      await assert.rejects(cancelled.result, { name: 'Cancelled' })
      await until('the wait has ended', async () => (await call('count')) === 2)

      await assert.rejects(call('news', 'b', { wait: { isAllowed: false, hasBegun: false } }), { name: 'Unavailable' })

      const reloaded = await beginWait('b')
      await running.reload(built)
      assert.equal(await reloaded.result, 'draining')
    } finally {
      await running.close()
      rmSync(directory, { recursive: true })
    }
  })
})
