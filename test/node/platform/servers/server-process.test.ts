/** One server under a real host, without a peer (SPEC X2). */
import assert from 'node:assert/strict'
import { mkdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { filesOf } from '../../../../node/base/sqlite/object-state.ts'
import { ProcessHost } from '../../../../node/peer/processes/process-host.ts'
import { HeldPorts } from '../../../../node/platform/servers/daemon/held-ports.ts'
import type { Readiness } from '../../../../node/platform/servers/daemon/readiness-watch.ts'
import { openInspection, type ServerVersion } from '../../../../node/platform/servers/daemon/server-channel.ts'
import { ServerProcess } from '../../../../node/platform/servers/daemon/server-process.ts'
import { type ServerRecipe, serverProgramSchema } from '../../../../src/upgrade/server-recipe.ts'
import { until } from '../../../harness/fleet.ts'
import { Place } from '../../peer/processes/fixture.ts'
import { testRunnerContract } from './contract.ts'

const LOOP = 'touch up; while :; do sleep 0.05; done'

for (const sandbox of ['none', 'auto'] as const)
  describe(`the process of a server, sandbox ${sandbox}${sandbox === 'none' ? '' : ' @long'}`, function () {
    this.timeout(120_000)
    let place: Place
    let host: ProcessHost
    let file: string
    let said: string[]
    let readiness: Readiness | undefined
    let versions = 0
    beforeEach(function () {
      place = new Place()
      file = join(place.directory, 'server.env')
      said = []
      host = new ProcessHost({
        directory: join(place.directory, 'host'),
        codeDirectories: [],
        sandbox,
        allowed: [file]
      })
      if (process.platform !== 'linux') this.skip() // lacks: proc, by which the processes are found
    })
    afterEach(async () => {
      await host.close()
      place.remove()
    })

    const inData = (name: string) => join(filesOf(place.attempt(1), 'object'), name)
    /** Replaces the file by renaming another one, as configuration management does. */
    function setVariables(text: string): void {
      writeFileSync(`${file}.new`, text)
      renameSync(`${file}.new`, file)
    }

    function describeVersion(fields: Partial<ServerRecipe>): ServerVersion {
      const recipe = serverProgramSchema.parse({ command: LOOP, ready: 'test -e up', ...fields })
      const bundle = join(place.directory, `bundle-${++versions}`)
      mkdirSync(bundle)
      const module = join(bundle, 'server.mjs')
      writeFileSync(module, `export default ${JSON.stringify({ server: { recipe, bundle } })}`)
      return {
        ...{ host, object: 'Db', className: 'Db', peer: 'peer', group: null, version: 1, module },
        attemptDirectory: place.attempt(1),
        needs: fields.environment === undefined ? undefined : { files: [file] },
        log: (message) => said.push(message)
      }
    }

    const warm = (fields: Partial<ServerRecipe>, version = 1) =>
      ServerProcess.warm({
        ...describeVersion(fields),
        version,
        server: { kind: 'server' },
        isCommitted: false,
        ports: new HeldPorts({ addresses: [], waitMs: 1000, counted: () => undefined }),
        isRollingOut: () => false,
        onReadiness: (reported) => {
          readiness = reported
        }
      })

    async function serve(fields: Partial<ServerRecipe>): Promise<ServerProcess> {
      const server = await warm(fields)
      await server.start()
      server.serve()
      await until(
        'the server is ready',
        () => server.isReady,
        60_000,
        () => said
      )
      return server
    }

    const daemon = (trap: string) => `(setsid sh -c 'trap "${trap}" TERM; ${LOOP}' > /dev/null 2>&1 &)`

    it('X2 a daemon that the start script has detached gets the stop signal and its time', async () => {
      const server = await serve({ command: `${daemon('sleep 0.2; echo saved > data; exit')}; exec sleep 600` })
      assert.deepEqual(await server.stop(0), { cut: 0 })
      assert.equal(readFileSync(inData('data'), 'utf8'), 'saved\n')
    })

    it('X2 hooks keep the variables of their server, which is not restarted while it could not start again', async () => {
      setVariables('OLD=1\nSHARED=file\n')
      const server = await serve({
        environment: { file, names: ['OLD'] },
        variables: { FIXED: 'recipe', SHARED: 'recipe' },
        command: `echo $OLD $FIXED $SHARED > /dev/stderr; ${LOOP}`,
        alive: 'test "$OLD $FIXED $SHARED" = "1 recipe file" -a ! -e sick'
      })
      assert.ok(said.includes('1 recipe file'))
      writeFileSync(file, 'NEW=2\n')
      await server.health()
      writeFileSync(inData('sick'), '')
      await assert.rejects(server.health(), { name: 'NotStarted' })
      setVariables('OLD=3\n')
      await assert.rejects(server.health(), { name: 'Error' })
      rmSync(file)
      await assert.rejects(server.health(), { name: 'NotStarted' })
      assert.equal(server.withheldRestart?.canProbe, true)
      rmSync(inData('sick'))
      await server.health()
      assert.equal(server.withheldRestart, undefined)
    })

    if (sandbox !== 'none') return

    describe('the contract of a runner @long', () =>
      testRunnerContract({
        prepareNext: (fields) => warm(fields, 2),
        serve: (fields) =>
          serve({ command: 'touch up; until test -s code; do sleep 0.05; done; exit $(cat code)', ...fields }),
        exit: (code) => writeFileSync(inData('code'), String(code)),
        path: inData,
        lastReport: () => readiness
      }))

    it('X2 the processes that a crashed server leaves behind get the stop signal', async () => {
      const crash = 'until test -e crash; do sleep 0.05; done; exit 3'
      const server = await serve({ command: `${daemon('echo saved > data; exit')}; ${crash}` })
      writeFileSync(inData('crash'), '')
      assert.match(await server.ended, /exited with code 3/)
      assert.equal(readFileSync(inData('data'), 'utf8'), 'saved\n')
    })

    for (const [what, command] of [
      ['the server', `trap '' TERM; ${LOOP}`],
      ['a process that the server leaves behind', `${daemon('')}; exec sleep 600`]
    ] as const)
      it(`X2 a stop reports that ${what} had to be killed`, async () => {
        const server = await serve({ command, stop: { within: '1s' } })
        assert.match((await server.stop(0)).killed ?? '', /within 1s/)
        assert.match(await server.killedAtStop, /within 1s/)
      })

    it("X2 a hook of the next version gets the running server's values, and new names from the file", async () => {
      setVariables('PASSWORD=old\n')
      const { variables } = await serve({ environment: { file } })
      setVariables('PASSWORD=new\nADDED=1\n')
      const next = describeVersion({ environment: { file }, beforeStop: 'echo $PASSWORD $ADDED' })
      await (await openInspection(next, 'hooks', undefined)).run('beforeStop', variables)
      assert.ok(said.includes('old 1'), said.join('\n'))
    })

    it('X2 a hook that is killed from outside does not count, whether it is a string or an array', async () => {
      const words = ['sh', '-c', 'kill -KILL $$']
      for (const check of [words, `sh -c 'kill -KILL $$'; exit $?`])
        await assert.rejects((await warm({ check })).start(), { name: 'NotStarted' })
    })

    it('X2 a hook gets the time limit of the recipe, and its failure names the setting', async () => {
      const server = await warm({ check: 'sleep 600', timeouts: { check: '1s' } })
      await assert.rejects(server.start(), { name: 'Error', message: /within 1s .*timeouts\.check/ })
    })

    it('X2 a program that a shell line needs is looked for before the commit, and before a migration', async () => {
      const server = await warm({ ready: 'no-such-client ping | grep PONG' })
      await assert.rejects(server.verifyStart(), /"ready" runs no-such-client/)
      await assert.rejects(server.start(), /"ready" runs no-such-client/)
    })
  })
