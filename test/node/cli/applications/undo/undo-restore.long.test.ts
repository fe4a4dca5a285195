/** SPEC L31, Y31: an application that migrates when it starts returns to its old code with the data that its hosts have kept. */
import assert from 'node:assert/strict'
import { globSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { until } from '../../../../harness/fleet.ts'
import { type Host, ReleaseFleet, SERVICE } from '../../../../harness/release-fleet.ts'
import { inProcess } from '../../in-process.ts'

const WAIT_MS = 120_000
const SETTINGS = `name: ${SERVICE}
command: node server.cjs
data: [store/]
hosts: each
rehearse: none
schedule: { when: immediately, constraints: [] }
`

/** The server raises the format of its data when it starts, and refuses a later format. The file `hold` delays its next start. */
const serverText = (release: number, format: number): string => `const fs = require('node:fs')
const read = (name) => (fs.existsSync('store/' + name) ? fs.readFileSync('store/' + name, 'utf8') : '')
if (Number(read('format')) > ${format}) throw new Error('the data is too new')
fs.writeFileSync('store/format', '${format}')
const server = require('node:http').createServer(({ method, url }, response) => {
  if (method === 'POST') fs.appendFileSync('store/rows', url.slice(1), { flush: true })
  response.end('${release}:' + read('rows'))
})
if (read('hold') !== '') fs.writeFileSync('held.tmp', '')
setTimeout(() => server.listen(process.env.PORT), Number(read('hold')))
`

describe('undo --restore-data', function () {
  this.timeout(600_000)
  let fleet: ReleaseFleet
  let first: Host
  let second: Host
  let third: Host

  const write = async (host: Host, row: string): Promise<void> =>
    assert.equal((await fetch(`http://127.0.0.1:${host.port}/${row}`, { method: 'POST' })).status, 200)
  const restore = (...flags: string[]) =>
    fleet.upstart(['undo', '--restore-data', '--sign', 'me', ...flags], undefined, [0, 1])
  const recordOf = async ({ peer }: Host) =>
    (await fleet.status()).peers.find((one) => one.peer === peer)?.objects[SERVICE]
  const listGivenUp = ({ name }: Host): string[] =>
    globSync(fleet.path(`${name}/previous/${SERVICE}/*-given-up-*/files/object/store/rows`))
      .sort()
      .map((path) => readFileSync(path, 'utf8'))
  const untilRecord = (host: Host, what: string, test: (record: Awaited<ReturnType<typeof recordOf>>) => boolean) =>
    until(
      `${host.name} ${what}`,
      async () => test(await recordOf(host)),
      WAIT_MS,
      () => host.stderr.slice(-10)
    )
  const untilSettled = (host: Host, version: number) =>
    untilRecord(host, `runs version ${version}`, (record) => record?.version === version && record.phase === 'idle')

  async function release(number: number, format: number, hosts: Host[]): Promise<number> {
    fleet.app.commit(`Release ${number}`, {
      'upstart-service.yaml': SETTINGS,
      'server.cjs': serverText(number, format)
    })
    await fleet.upstart(['deploy', '--sign', fleet.path('me'), '--for', '1s'], fleet.app.directory, [0, 5, 6])
    const { version } = (await fleet.status()).head
    for (const host of hosts) {
      await untilSettled(host, version)
      const isCleaned = () => globSync(fleet.path(`${host.name}/objects/${SERVICE}/*`)).length === 1
      await until(`${host.name} has set its old state aside`, isCleaned, WAIT_MS)
    }
    return version
  }

  before(async () => {
    fleet = await ReleaseFleet.start()
    ;[first, second, third] = [fleet.first, await fleet.startHost('second'), await fleet.startHost('third')]
    await release(1, 1, [first, second, third])
    for (const host of [first, second, third]) await write(host, 'a')
    await release(2, 2, [first, second, third])
    for (const host of [first, second, third]) await write(host, 'b')
  })
  after(() => fleet.close())

  it('L31: shows what each host gives up, and sends nothing without a confirmation', async () => {
    await fleet.stop(second!)
    assert.equal((await inProcess(fleet.directory, ['discard', SERVICE, '--data', 'third'], 'upstart')).code, 0)
    const line = ['undo', '--restore-data', '--sign', 'me', ...fleet.access]
    const { code, error } = await inProcess(fleet.directory, line, 'upstart')
    assert.equal(code, 1)
    assert.match(error, /returns to the data of version 1.*\n {2}store\/: gives up 2 new or changed files/)
    assert.match(error, /keeps its data and waits, because it cannot be reached/)
    assert.match(error, /keeps its data and waits, because it has no copy/)
    assert.match(error, /upstart undo --restore-data --yes/)
    const { head, directives } = await fleet.status()
    assert.deepEqual([head.version, directives], [2, undefined])
  })

  it('L31: restores the covered host, and keeps its newer data', async () => {
    const { version, restores, waiting } = await restore('--yes')
    assert.deepEqual([version, restores.length, waiting.length], [3, 1, 2])
    await untilSettled(first!, 3)
    assert.equal(await fleet.ask(first!), '1:a')
    await until('the newer data is set aside', () => listGivenUp(first!).join() === 'ab', WAIT_MS)
  })

  it('L31: the other hosts keep their data and wait, also for a later release, while a new host installs that', async () => {
    await release(3, 1, [first!])
    second = await fleet.startHost('second')
    for (const host of [second, third!]) {
      await untilRecord(host, 'waits', (record) => record?.why?.kind === 'restore' && record.serving)
      assert.equal(await fleet.ask(host), '2:ab')
    }
    const { error, out } = await inProcess(fleet.directory, ['status', ...fleet.access], 'upstart')
    assert.match(out + error, /does not cover .*upstart undo Shop --restore-data/s)
    const added = await fleet.startHost('added')
    await fleet.untilServes(added, 3)
    await fleet.stop(added)
  })

  it('L31: a second run covers the host that is back, and a crash before the commit loses nothing', async () => {
    await write(second!, 'c')
    const [store] = globSync(fleet.path(`second/previous/${SERVICE}/version-1-*/files/object/store`))
    writeFileSync(`${store}/hold`, '40000')
    const { version, restores } = await restore('--yes')
    assert.deepEqual([version, restores.length], [3, 1])
    const isStarting = () => globSync(fleet.path(`second/objects/${SERVICE}/*/files/object/held.tmp`)).length > 0
    await until('the old code starts', isStarting, WAIT_MS, () => second!.stderr.slice(-10))
    await fleet.live.processes.stop(second!)
    rmSync(`${store}/hold`)
    second = await fleet.startHost('second')
    await untilSettled(second, 4)
    assert.equal(await fleet.ask(second), '3:a')
    assert.deepEqual(listGivenUp(second), ['abc'])
  })

  it('L31: is refused if only hosts without a copy are left, which "approve" lets pass with their data', async () => {
    assert.equal((await restore('--yes')).error.name, 'NoKeptData')
    const version = await release(4, 2, [first!, second!])
    assert.equal(await fleet.ask(third!), '2:ab')
    await fleet.upstart(['approve', '3', '--sign', 'me'])
    await untilSettled(third!, version)
    assert.equal(await fleet.ask(third!), '4:ab')
  })

  it('L31: works after a plain rollback that has failed, and the next release follows it', async () => {
    const hosts = [first!, second!, third!]
    await release(5, 3, hosts)
    for (const host of hosts) await write(host, 'x')
    const plain = await fleet.upstart(['undo', '--sign', 'me'])
    const hasFailed = async () =>
      (await fleet.status()).peers.some(({ objects }) =>
        objects[SERVICE]?.failed.some(({ version }) => version === plain.version)
      )
    await until('the plain rollback has failed', hasFailed, WAIT_MS)
    assert.match((await fleet.upstart(['undo', '--sign', 'me'], undefined, [1, 2])).error.message, /--restore-data/)
    const { version } = await restore('--yes')
    for (const host of hosts) await untilSettled(host, version)
    assert.deepEqual(await Promise.all(hosts.map((host) => fleet.ask(host))), ['4:a', '4:a', '4:ab'])
    await release(6, 2, hosts)
  })

  it('L31: works after a plain rollback that has succeeded', async () => {
    const hosts = [first!, second!, third!]
    await release(7, 2, hosts)
    await write(first!, 'y')
    const plain = await fleet.upstart(['undo', '--sign', 'me'])
    for (const host of hosts) await untilSettled(host, plain.version)
    assert.equal(await fleet.ask(first!), '6:ay')
    const { version } = await restore('--yes')
    for (const host of hosts) await untilSettled(host, version)
    assert.equal(await fleet.ask(first!), '6:a')
  })

  it('L31: the status names the data that was given up, until "discard" deletes it', async () => {
    const countGivenUp = async () => (await fleet.status()).peers.find(({ self }) => self)!.givenUpStates?.length ?? 0
    await until('three states are reported', async () => (await countGivenUp()) === 3, WAIT_MS)
    await inProcess(fleet.directory, ['discard', SERVICE, '--given-up', '--data', 'first'], 'upstart')
    await until('none is reported', async () => (await countGivenUp()) === 0, WAIT_MS)
    assert.deepEqual(listGivenUp(first!), [])
    assert.equal(await fleet.ask(first!), '6:a')
  })
})
