/** What the clients of both APIs get after a breaking release has been taken back and corrected. */
import assert from 'node:assert/strict'
import type { Remedy } from '../../../../src/remedy.ts'
import { freePort } from '../../../harness/free-port.ts'
import { RELEASE } from './services.ts'
import { StuckFleet } from './stuck-fleet.ts'

type Api = 'new' | 'old'

const ADAPTERS = '--past web/past.ts --future web/future.ts'
/** The adapters drop `direct`, so it shows that a response has not been translated there and back. */
const RESPONSES = {
  old: ['{"euros":2,"direct":true}', '{"cents":200}'],
  new: ['{"euros":2}', '{"cents":200,"direct":true}']
}

const adapter = (conversion: string): string => `import { HttpSimulation } from 'upstart-peer/http'
export default class Adapter extends HttpSimulation {
  fetch(request: Request) {
    return this.nextJson(request, (fare: any) => (${conversion}))
  }
}
`

describe('the release after a breaking one', function () {
  this.timeout(900_000)
  const fleet = new StuckFleet()
  let ports: number[]
  let edition = 0

  function write(api: Api, { isBroken = false, schedule = 'immediately', name = 'Web' } = {}): void {
    fleet.write(name.toLowerCase(), {
      'upstart-service.yaml': `name: ${name}\ncommand: node web.mjs\nhosts: each\nschedule: ${schedule}\nrehearse: none\n`,
      'past.ts': adapter('{ euros: fare.cents / 100 }'),
      'future.ts': adapter('{ cents: fare.euros * 100 }'),
      'web.mjs': `import { createServer } from 'node:http' // edition ${edition++}
if (${isBroken}) process.exit(1)
const body = '${RESPONSES[api][api === 'old' ? 0 : 1]}'
createServer((_, response) => response.setHeader('content-type', 'application/json').end(body)).listen(process.env.PORT)
`
    })
  }
  const deploy = async (flags = ''): Promise<string> => (await fleet.upstart(`deploy web ${flags}`.trim())).outcome
  async function ask(port: number): Promise<string | number> {
    const response = await fetch(`http://127.0.0.1:${port}/`)
    const body = await response.text()
    return response.ok ? body : response.status
  }
  async function expectResponses(expected: readonly (string | number)[]): Promise<void> {
    const { version } = fleet.status().log.findLast(({ classes }) => classes[0]!.name === 'Web')!
    await fleet.until(`version ${version} runs`, () => fleet.runs('a', RELEASE, version))
    assert.deepEqual(await Promise.all(ports.map(ask)), expected, `under version ${version}`)
  }
  async function undo(flags = ''): Promise<void> {
    await fleet.upstart(`undo Web ${flags}`.trim())
    await expectResponses(RESPONSES.old)
  }
  async function expectRefusal(...flags: string[]): Promise<Remedy> {
    const { head } = fleet.status()
    const { error } = await fleet.run(['deploy', 'web', ...flags])
    assert.deepEqual([error?.name, fleet.status().head], ['Usage', head])
    return error.remedy
  }
  /** Runs the command that the refusal of a plain `deploy` names for this API. */
  async function correct(api: Api): Promise<void> {
    write(api)
    const remedy = await expectRefusal()
    await fleet.follow(remedy[api === 'new' ? 0 : 1]!)
    await expectResponses(RESPONSES[api])
  }

  beforeEach(async () => {
    ports = [await freePort(), await freePort()]
    await fleet.start('a', { proxy: [`Web=127.0.0.1:${ports[0]}`, `Web@2=127.0.0.1:${ports[1]}`] })
    write('old')
    await deploy()
  })

  const FATES: Record<string, () => Promise<void>> = {
    'a rollback': async () => {
      write('new')
      await deploy(ADAPTERS)
      await undo()
    },
    'an automatic rollback': async () => {
      write('new', { isBroken: true })
      assert.equal(await deploy(`${ADAPTERS} --undo-on-failure`), 'undone')
    },
    'a halt and a faulty correction': async () => {
      for (const _ of [1, 2]) {
        write('new', { isBroken: true })
        assert.equal(await deploy(ADAPTERS), 'rolled back')
      }
    },
    'an abort and a release of another service': async () => {
      write('new')
      await deploy(ADAPTERS)
      await fleet.upstart('abort 2')
      write('old', { name: 'Wiki' })
      await fleet.upstart('deploy wiki')
    }
  }
  for (const [fate, reach] of Object.entries(FATES))
    for (const api of ['new', 'old'] as const)
      it(`U34: is told that it has the ${api} API after ${fate}, and later releases keep that API`, async () => {
        await reach()
        await correct(api)
        write(api)
        await deploy()
        await expectResponses(RESPONSES[api])
      })

  it('U34: is asked again after each rollback, also across another service', async () => {
    write('new')
    await deploy(ADAPTERS)
    await expectRefusal('--old-api')
    write('old', { name: 'Wiki' })
    await fleet.upstart('deploy wiki')
    await undo('--append')
    await expectRefusal('--old-api', '--past', 'web/past.ts')
    for (const api of ['new', 'new', 'old'] as const) {
      await correct(api)
      await undo()
    }
  })

  it('U34: refuses the clients of the new API if it has the old API and no adapter for them', async () => {
    write('new', { isBroken: true })
    await deploy(ADAPTERS)
    write('old')
    for (const { steps } of await expectRefusal('--force')) assert(steps[0]!.command!.argv.includes('--force'))
    await deploy('--old-api')
    await expectResponses([RESPONSES.old[0]!, 503])
    assert.equal((await fleet.upstart('deploy web --old-api')).unchanged, true)
  })

  for (const isBroken of [false, true])
    it(`U40: inherits the API of a superseded release, until it ${isBroken ? 'fails' : 'is rolled back'}`, async () => {
      write('new', { schedule: 'manual' })
      await deploy(`${ADAPTERS} --for 1s`)
      write('new', { isBroken })
      await deploy()
      if (!isBroken) {
        await expectResponses(RESPONSES.new)
        await undo()
      }
      await correct('new')
    })
})
