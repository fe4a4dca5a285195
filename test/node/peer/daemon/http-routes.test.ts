/** SPEC Y8: how an HTTP listener responds while its version is not served, and how listeners follow the configuration file. */
import assert from 'node:assert/strict'
import { cp, readFile, writeFile } from 'node:fs/promises'
import { connect } from 'node:net'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { allAt, LiveFleet, until } from '../../../harness/fleet.ts'

const PROGRAM = join(import.meta.dirname, '../../../fixtures/program')
const ROOT = join(import.meta.dirname, '../../../..')

describe('HTTP listeners', function () {
  this.timeout(120_000)
  let fleet: LiveFleet
  beforeEach(async () => {
    fleet = await LiveFleet.create()
  })
  afterEach(async () => await fleet.close())

  async function ask(
    name: string,
    request = 'GET / HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n'
  ): Promise<string> {
    const client = connect(join(fleet.directory, name))
    client.write(request)
    return await text(client)
  }
  const listener = (name: string, version: number): string => `Value@${version}=unix:${join(fleet.directory, name)}`

  it('Y8 requests for an unknown version or a class that is not installed yet are refused at once, with Retry-After', async () => {
    const host = await fleet.embed('host', 'g0', { proxy: [listener('one', 1), listener('nine', 9)] })
    const refused = /^HTTP\/1\.1 503 .*retry-after: 1\r\n/s
    assert.match(await ask('one'), refused)
    const source = join(fleet.directory, 'later')
    await cp(PROGRAM, source, { recursive: true })
    const upgrade = (await readFile(join(source, 'upgrade.ts'), 'utf8'))
      .replace('../../../src', `${ROOT}/src`)
      .replace('{ defineUpgrade }', '{ defineUpgrade, manual }')
      .replace('http: true\n      }', 'http: true\n      },\n      schedule: { when: manual(), constraints: [] }')
    await writeFile(join(source, 'upgrade.ts'), upgrade)
    await (await fleet.client()).injectUpgrade(await fleet.pack('', source))
    await until('it waits', () => host.status().objects['Value']?.phase === 'waiting')
    const answer = await ask('one')
    assert.match(answer, refused)
    assert.match(answer, /"detail":"the service is unavailable; not executed"/)
    assert.match(await ask('nine'), refused)
  })

  it('listeners open and close as the configuration file changes @long', async () => {
    const file = join(fleet.directory, 'peer.yaml')
    const configure = async (name: string) => await writeFile(file, `proxy: ['${listener(name, 1)}']\n`)
    await configure('first')
    const daemon = await fleet.spawn('host', 'g0', [], { flags: ['--config', file] })
    const client = await fleet.client(daemon.addresses)
    await client.injectUpgrade(await fleet.pack('program', PROGRAM))
    await until('it serves', async () => allAt(await client.status(), 'Value', 1, 1))
    assert.match(await ask('first'), /^HTTP\/1\.1 200 /)
    await configure('second')
    await until('the new one answers', () =>
      ask('second').then(
        (answer) => answer.startsWith('HTTP/1.1 200 '),
        () => false
      )
    )
    await assert.rejects(ask('first'))
    await writeFile(file, 'proxy: [nonsense]\n')
    await until('the mistake is reported', async () => {
      const { problems } = await client.status()
      return problems!.some(({ source, cause }) => source === '--config' && cause.includes('listeners'))
    })
    assert.match(await ask('second'), /^HTTP\/1\.1 200 /)
  })
})
