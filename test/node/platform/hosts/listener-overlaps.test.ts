import assert from 'node:assert/strict'
import { type Configuration, configurationSchema } from '../../../../node/peer/config/settings.ts'
import { RequestedSettings } from '../../../../node/platform/hosts/host-settings.ts'
import { Refusal } from '../../../../src/errors.ts'
import { formatCommand, step, upstart } from '../../../../src/remedy.ts'
import { indentedUnder, readPage } from '../../../docs/pages.ts'

const PUBLIC = 'Notes=0.0.0.0:8080'

const hostWith = (settings: object): Configuration =>
  configurationSchema.parse({
    data: '/var/lib/upstart-peer/data',
    root: '/etc/upstart-peer/root.json',
    listen: ['/ip4/0.0.0.0/tcp/4001'],
    http: '127.0.0.1:7070',
    ...settings
  })

/** Returns the commands of each option, or undefined if the settings are accepted. Every command must be accepted in turn. */
async function adviceFor(line: string, ...hosts: object[]): Promise<string[] | undefined> {
  const all = new Map(hosts.map((settings, at) => [`web-${at + 1}`, hostWith(settings)]))
  const settings = await RequestedSettings.parse(line.split(' '))
  const offered: [string[], string[]][] = []
  try {
    settings.refuseOverlaps(all, (names, texts) => {
      offered.push([names, texts])
      return step('run', upstart`host set ${names} ${texts}`)
    })
    return undefined
  } catch (error) {
    assert.ok(error instanceof Refusal)
    for (const [names, texts] of offered)
      for (const name of names) (await RequestedSettings.parse(texts)).changesFor(name, all.get(name))
    return (error.remedy ?? []).map(({ steps }) => steps.map(({ command }) => formatCommand(command!)).join('; '))
  }
}

describe('listeners that overlap', () => {
  it('C64: a wildcard overlaps the addresses that it covers, in both orders and in any spelling', async () => {
    const pairs = [
      ['0.0.0.0:80', '127.0.0.1:80'],
      ['0.0.0.0:80', '[::]:80'],
      ['0.0.0.0:80', 'localhost:80'],
      ['0.0.0.0:80', 'web-1:80'],
      ['[::]:80', '192.0.2.1:80'],
      ['[0::0]:80', '[::1]:80'],
      ['localhost:80', '127.0.0.1:80'],
      ['[::ffff:127.0.0.1]:80', '127.0.0.1:80'],
      ['unix:/run/a', 'unix:/run//a']
    ]
    for (const [first, second] of pairs.flatMap((pair) => [pair, pair.toReversed()]))
      assert.ok(await adviceFor(`gateway+=Cart=${second}`, { proxy: [`Notes=${first}`] }), `${first} ${second}`)
  })

  it('C64: listeners that can be open together are accepted', async () => {
    const pairs = [
      ['0.0.0.0:80', '0.0.0.0:81'],
      ['0.0.0.0:80', '[::1]:80'],
      ['127.0.0.1:80', '192.0.2.1:80'],
      ['0.0.0.0:0', '127.0.0.1:0'],
      ['unix:/run/a', 'unix:/run/b']
    ]
    for (const [first, second] of pairs)
      assert.equal(await adviceFor(`gateway+=Cart=${second}`, { proxy: [`Notes=${first}`] }), undefined, second)
    for (const line of ['listen+=/ip6/::/tcp/4001', `proxy+=${PUBLIC}`, 'http=0.0.0.0:7070', 'http=off'])
      assert.equal(await adviceFor(line, { proxy: [PUBLIC] }), undefined, line)
  })

  it('C64: the ports of the dashboard and of the peers count too, and are never offered for closing', async () => {
    const expected = {
      'proxy+=Cart=0.0.0.0:7070': 'proxy+=Cart=0.0.0.0:7071',
      'gateway+=Cart=127.0.0.1:4001': 'gateway+=Cart=127.0.0.1:4002',
      'gateway+=Cart=127.0.0.1:8080': 'gateway+=Cart=127.0.0.1:8081',
      'proxy+=Cart=127.0.0.1:8080': 'proxy+=Cart=127.0.0.1:8081',
      'http=127.0.0.1:8080': 'http=127.0.0.1:8081',
      'listen+=/ip4/192.0.2.1/tcp/8080': 'listen+=/ip4/192.0.2.1/tcp/8081'
    }
    for (const [line, corrected] of Object.entries(expected))
      assert.deepEqual(await adviceFor(line, { proxy: [PUBLIC] }), [`upstart host set web-1 ${corrected}`])
  })

  it('C64: the advice keeps the other settings of the command, and the other listeners of each host', async () => {
    const hosts = [{ proxy: [PUBLIC] }, { proxy: ['Mail=0.0.0.0:8081', PUBLIC] }, {}]
    const [replacing, keeping] = (await adviceFor('proxy+=Notes=127.0.0.1:8080 allowed-host+=a.example', ...hosts))!
    assert.deepEqual(replacing!.split('; '), [
      'upstart host set web-1 proxy=Notes=127.0.0.1:8080 allowed-host+=a.example',
      'upstart host set web-2 proxy=Mail=0.0.0.0:8081 proxy=Notes=127.0.0.1:8080 allowed-host+=a.example',
      'upstart host set web-3 proxy+=Notes=127.0.0.1:8080 allowed-host+=a.example'
    ])
    assert.match(keeping!, /web-2 proxy\+=Notes=127\.0\.0\.1:8082 /)
  })

  it('C64: an overlap that a host already has blocks only a command that repeats it', async () => {
    const host = { proxy: [PUBLIC, 'Notes=127.0.0.1:8080'] }
    assert.equal(await adviceFor('gateway+=Cart=0.0.0.0:9000', host), undefined)
    const [replacing] = (await adviceFor('proxy+=Notes=127.0.0.1:8080', host))!
    assert.equal(replacing, 'upstart host set web-1 proxy=Notes=127.0.0.1:8080')
  })

  it('the page on TLS closes the public port of the first deployment', async () => {
    const [, first] = /host add .* --set (\S+)/.exec(readPage('docs/guides/http-service.md'))!
    const command = indentedUnder(readPage('docs/tasks/clients.md'), 'Put nginx in front of a peer').at(-1)
    const deployed = hostWith((await RequestedSettings.parse([first!])).changesFor('web-1', undefined))
    const settings = await RequestedSettings.parse(command!.split(' ').slice(3))
    assert.deepEqual(deployed.proxy, [PUBLIC])
    assert.deepEqual(settings.changesFor('web-1', deployed).proxy, ['Notes=127.0.0.1:8080'])
  })
})
