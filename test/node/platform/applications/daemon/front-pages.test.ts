/** The request of `/` that makes up for a weak health check. `test/node/platform/applications/weak-check.long.test.ts` has a real peer. */
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { createServer, type RequestListener } from 'node:http'
import { type AddressInfo, connect } from 'node:net'
import { RecentOutput } from '../../../../../node/peer/processes/recent-output.ts'
import { requestFrontPage, type Started } from '../../../../../node/platform/applications/daemon/front-page-request.ts'
import { type FrontPageReports, FrontPages } from '../../../../../node/platform/applications/daemon/front-pages.ts'

const ROLLBACK = 9
const text = 'it fails'

/** A status of 0 stands for a request that runs out of time. */
const started = (version: number, status: number, hasWeakCheck = true) => ({
  version,
  process: { hasWeakCheck, status, connect: () => assert.fail() }
})

class Host {
  reports: FrontPageReports = {}
  requests = 0
  version: number | undefined = 1
  pages = this.boot()

  boot(): FrontPages {
    this.pages = new FrontPages({
      stored: this.reports,
      changed: (reports) => Object.assign(this, { reports }),
      versionOf: () => this.version,
      isRollback: (_, version) => version === ROLLBACK,
      request: async (one) => {
        this.requests += 1
        const { status } = (one as ReturnType<typeof started>).process
        return { ...(status > 0 && { status }), ...(status >= 500 && { failure: text }) }
      }
    })
    return this.pages
  }

  get failure() {
    return this.reports['Shop']?.failure
  }

  async upgrade(old: Started | undefined, next: Started): Promise<this> {
    await this.pages.beforeUpgrade('Shop', 2, old)
    await this.pages.beforeCommit('Shop', 2, next)
    this.version = next.version
    return this
  }

  async overlap(old: Started | undefined, next: Started): Promise<this> {
    await this.pages.beforeTakeOver('Shop', next, () => old)
    return this
  }

  async restart(before: number, after: number): Promise<this> {
    await this.pages.beforeRestart('Shop', started(1, before))
    await this.pages.beforeRestart('Shop', undefined)
    await this.pages.afterStart('Shop', started(1, after).process)
    return this
  }
}

describe('the front page of an application with a weak health check', () => {
  for (const way of ['upgrade', 'overlap'] as const) {
    it(`Y52: a server error fails an ${way}, unless the old version fails too or is down`, async () => {
      for (const old of [200, 0])
        await assert.rejects(new Host()[way](started(1, old), started(2, 500)), { message: text })
      assert.deepEqual((await new Host()[way](started(1, 500), started(2, 500))).failure, { text, isInherited: true })
      assert.deepEqual((await new Host()[way](undefined, started(2, 500))).failure, { text })
    })

    it(`Y52: an ${way} passes with a real check, with a slow page, and for a rollback`, async () => {
      assert.equal((await new Host()[way](started(1, 200, false), started(2, 500, false))).requests, 0)
      assert.deepEqual((await new Host()[way](started(1, 200), started(2, 0))).reports, { Shop: { version: 2 } })
      assert.deepEqual((await new Host()[way](started(1, 200), started(ROLLBACK, 500))).failure, { text })
    })
  }

  it('Y52: an upgrade is repeated if the old version was not asked, or the peer has crashed since', async () => {
    const host = new Host()
    await host.pages.beforeUpgrade('Shop', 2, started(1, 500))
    await assert.rejects(host.boot().beforeCommit('Shop', 2, started(2, 500)), { name: 'NotStarted' })
    host.boot()
    await assert.rejects(host.upgrade(started(1, 200, false), started(2, 500)), { name: 'NotStarted' })
    await assert.rejects(host.upgrade(started(1, 200, false), started(2, 500)), { message: text })
  })

  it('Y52: a first release is installed, and its failure lasts until the page has worked', async () => {
    const host = new Host()
    host.version = undefined
    await host.upgrade(undefined, started(1, 500))
    await host.boot().afterStart('Shop', started(1, 500).process)
    await host.restart(500, 500)
    assert.deepEqual((await host.restart(500, 0)).failure, { text })
    assert.deepEqual((await host.upgrade(started(1, 500), started(2, 500))).failure, { text })
    host.pages.onServed('Shop', 2, 200)
    assert.equal(host.failure, undefined)
  })

  it('Y52: a version that passes but is never committed ends no problem', async () => {
    const host = await new Host().restart(200, 500)
    const old = started(1, 500)
    await host.overlap(old, started(2, 200))
    host.pages.onServing('Shop', old.process)
    assert.equal(host.failure?.text, text)
    await host.overlap(old, started(2, 200))
    await host.boot().afterStart('Shop', old.process)
    assert.deepEqual(host.failure, { text })
  })

  it('Y52: a 502 is retried, because the process behind a web server may still be starting', async () => {
    const next = started(2, 502)
    const judged = new Host().overlap(started(1, 200), next)
    next.process.status = 200
    const { requests, failure } = await judged
    assert.deepEqual([requests, failure], [2, undefined])
  })

  it('Y52: a restart reports whether the page got worse, and a start after a crash requests nothing', async () => {
    const host = new Host()
    await host.pages.afterStart('Shop', started(1, 500).process)
    assert.equal(host.requests, 0)
    assert.deepEqual((await host.restart(200, 500)).failure, { text })
    assert.equal((await host.restart(500, 200)).failure, undefined)
    assert.deepEqual((await host.restart(500, 500)).failure, { text, isInherited: true })
  })

  it('Y52: a server error or a broken connection is a failure, with the masked error of that request', async () => {
    const output = new RecentOutput((line) => line.replaceAll('hunter2', '***'))
    async function ask(respond: RequestListener, timeoutMs = 60_000) {
      await using server = createServer(respond).listen(0, '127.0.0.1')
      await once(server, 'listening')
      const process = {
        connect: async () => connect((server.address() as AddressInfo).port, '127.0.0.1'),
        failureStatuses: [500, 404],
        quoteError: (since: number) => output.quoteError(since)
      }
      return await requestFrontPage({ version: 1, process }, timeoutMs)
    }
    const failed = await ask((_, response) => {
      response.writeHead(500).end()
      output.add('Error: the password hunter2 is wrong')
    })
    assert.equal(failed.failure, 'GET / responded with status 500: Error: the password *** is wrong')
    assert.equal((await ask((request) => request.socket.destroy())).failure, 'GET / got no response (socket hang up)')
    for (const status of [302, 404, 503])
      assert.deepEqual(await ask((_, response) => response.writeHead(status).end()), { status })
    assert.deepEqual(await ask(() => undefined, 20), {})
  }).timeout(60_000)
})
