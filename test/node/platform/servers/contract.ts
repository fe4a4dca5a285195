/** What both implementations of `ServerRunner` have to do, as `ServerProcess` shows it to the daemon (SPEC X30). */
import assert from 'node:assert/strict'
import { rmSync, writeFileSync } from 'node:fs'
import type { Readiness } from '../../../../node/platform/servers/daemon/readiness-watch.ts'
import type { ServerProcess } from '../../../../node/platform/servers/daemon/server-process.ts'
import type { ServerRecipe } from '../../../../src/upgrade/server-recipe.ts'
import { until } from '../../../harness/fleet.ts'

type Fields = Partial<Pick<ServerRecipe, 'ready' | 'alive' | 'beforeStop' | 'start' | 'drain'>>

export interface RunnerUnderTest {
  /** Resolves once a server with these fields is ready. */
  serve(fields: Fields): Promise<ServerProcess>
  /** Prepares version 2, which differs from the running version only in these fields. */
  prepareNext(fields: Fields): Promise<ServerProcess>
  /** Makes the server exit by itself. */
  exit(code: number): void
  /** Returns the path of a file that hooks can see. */
  path(name: string): string
  lastReport(): Readiness | undefined
}

export function testRunnerContract({ serve, prepareNext, exit, path, lastReport }: RunnerUnderTest): void {
  const unless = (name: string): string => `test ! -e '${path(name)}'`

  it('X30: a hook reports its exit code, its output and the limit of a drain, and a stop ends the readiness', async () => {
    const server = await serve({ beforeStop: 'echo version $UPSTART_VERSION; exit 75', drain: { within: '7s' } })
    const { code, hasRun, drainMs, text } = await server.runHook('beforeStop')
    assert.deepEqual([code, hasRun, drainMs], [75, true, 7000])
    assert.match(text, /version 1/)
    assert.deepEqual([await server.stop(0), lastReport()?.ready], [{ cut: 0 }, false])
    await server.ended
  })

  it('X26: a version that keeps the process brings its hooks, and their first result is reported', async () => {
    const server = await serve({})
    const next = await prepareNext({ ready: `echo version $UPSTART_VERSION; test -e '${path('fine')}'` })
    assert.deepEqual(await server.findRestartReasons(next), [])
    await server.switchTo(next)
    assert.deepEqual([server.isLaunched, lastReport()?.ready], [true, false])
    assert.match(lastReport()!.reason, /version 2/)
    writeFileSync(path('fine'), '')
    await until('the server is ready', () => server.isReady, 50_000)
  })

  for (const code of [0, 3])
    it(`X30: an exit with ${code} that nobody has asked for is a crash`, async () => {
      const server = await serve({})
      exit(code)
      await server.ended
      assert.deepEqual([server.interrupted, lastReport()?.ready], [false, false])
    })

  it('X30: a failing "alive" hook asks for a restart, and stops nothing', async () => {
    const server = await serve({ alive: unless('hangs') })
    await server.health()
    writeFileSync(path('hangs'), '')
    await assert.rejects(server.health(), { name: 'Error' })
    server.onUnhealthy('it hangs')
    assert.equal(lastReport()?.hang, 'it hangs')
    rmSync(path('hangs'))
    await server.health()
    assert.deepEqual([lastReport()?.ready, lastReport()?.hang, server.withheldRestart], [true, undefined, undefined])
  })

  it('X30: an "alive" hook that has never succeeded is only reported while the server is ready', async () => {
    const server = await serve({ alive: 'false', start: { within: '1s' } })
    const counts = () =>
      server.health().then(
        () => false,
        (error: Error) => error.name === 'Error'
      )
    await until('the time to start is over', counts, 50_000)
    server.onUnhealthy('it fails')
    assert.deepEqual([lastReport()?.hang, server.withheldRestart?.isReady], [undefined, true])
  })

  it('X30: a server whose "ready" hook fails still has a process @long', async () => {
    const server = await serve({ ready: unless('lags') })
    writeFileSync(path('lags'), '')
    await until('the server is not ready', () => !server.isReady, 50_000)
    assert.equal(lastReport()?.hasNoProcess, undefined)
    rmSync(path('lags'))
    await until('the server is ready', () => server.isReady, 50_000)
  })
}
