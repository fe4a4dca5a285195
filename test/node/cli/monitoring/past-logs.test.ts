/** Stand-ins for `journalctl`, `ssh` and `runuser` give each host a journal and some stored lines. */
import assert from 'node:assert/strict'
import { mkdirSync, mkdtempSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { FleetContext } from '../../../../node/cli/context/context-file.ts'
import { logs } from '../../../../node/cli/monitoring/logs.ts'
import { removeDirectory } from '../../../harness/removal.ts'
import { inProcess } from '../in-process.ts'

const at = (time: string): string => `2020-01-01T${time}:00.000Z`
const stored = (time: string, text: string, more = {}) => ({ at: at(time), by: 'Cart@1', text, ...more })
const logged = (time: string, msg: string, more = {}) => ({
  ...{ level: 30, time: Date.parse(at(time)), object: 'Cart', fields: {}, msg },
  ...more
})
const toLines = (all: readonly object[]): string => all.map((one) => `${JSON.stringify(one)}\n`).join('')

const STORED = [stored('08:00', 'morning'), stored('08:01', 'GET /health', { isHealthCheck: true })]
const JOURNAL = [
  logged('01:00', 'too early'),
  logged('03:00', 'Error: the disk is full'),
  logged('03:01', 'of another service', { object: 'Mail' }),
  logged('03:02', 'of the peer itself', { fields: undefined }),
  logged('08:00', 'morning')
]

const PROGRAMS = {
  journalctl: `[ -e "$HOST/journal" ] || exit 0
case "$*" in
  *short-unix*) echo '${Date.parse(at('00:30')) / 1000}.000000 host systemd[1]: Starting';;
  *) [ ! -e "$HOST/broken" ] || { echo 'Bad message' >&2; exit 1; }; echo Started; cat "$HOST/journal";;
esac`,
  ssh: 'while [ "$1" != -- ]; do shift; done\nHOST=$HOST/$2 exec sh -c "$3"',
  sudo: 'shift; exec "$@"',
  runuser: 'cat "$HOST/reply"'
}

describe('upstart logs --since', () => {
  const variables = { ...process.env }
  let directory: string
  const write = (path: string, contents: string): void => {
    mkdirSync(dirname(join(directory, path)), { recursive: true })
    writeFileSync(join(directory, path), contents, { mode: 0o755 })
  }
  const run = (...words: string[]) => inProcess(directory, ['logs', 'Cart', ...words], 'upstart')

  beforeEach(() => {
    directory = mkdtempSync(join(tmpdir(), 'upstart-since-'))
    for (const [name, script] of Object.entries(PROGRAMS)) write(`bin/${name}`, `#!/bin/sh\n${script}\n`)
    write('peer.yaml', `data: ${directory}/data\nroot: root.json\n`)
    for (const data of ['data', 'other']) write(`${data}/logs/Cart.log`, toLines(STORED))
    write('journal', toLines(JOURNAL))
    const path = `${directory}/bin:${variables['PATH']}`
    Object.assign(process.env, { PATH: path, HOST: directory, UPSTART_PEER_CONFIG: join(directory, 'peer.yaml') })
  })
  afterEach(() => {
    for (const name of ['PATH', 'HOST', 'UPSTART_PEER_CONFIG'])
      if (variables[name] === undefined) delete process.env[name]
      else process.env[name] = variables[name]
    removeDirectory(directory)
  })

  it("finds last night's error in the journal, and repeats no stored line", async () => {
    const { code, out, error } = await run('--since', at('02:00'))
    const lines = ['2020-01-01 03:00:00  Cart  Error: the disk is full', '2020-01-01 08:00:00  Cart@1  morning']
    assert.deepEqual([code, out], [0, `${lines.join('\n')}\n`])
    assert.match(error, /back to 2020-01-01 02:00:00 UTC\. Lines before 2020-01-01 08:00:00 UTC are from the journal/)
  })

  it('warns if the journal begins later, and takes no journal for another peer on the host', async () => {
    assert.match((await run('--since', '2019-12-31')).error, /warning: .* only back to 2020-01-01 00:30:00/)
    const { out } = await run('--since', at('02:00'), '--data', 'other', '--json')
    assert.deepEqual(JSON.parse(out).searched, [{ from: at('08:00'), isComplete: false }])
  })

  it('claims no search of a journal that lacks the copy of the output, as it does at the log level warn', async () => {
    const ofPeer = logged('03:02', 'of the peer itself', { fields: undefined })
    write('journal', toLines([ofPeer]))
    assert.match((await run('--since', at('02:00'))).error, /warning: .* only back to 2020-01-01 08:00:00 .*log level/)
    write('journal', toLines([ofPeer, logged('08:00', 'morning')]))
    assert.match((await run('--since', at('02:00'))).error, /note: .* back to 2020-01-01 02:00:00/)
  })

  it('claims no search if the journal fails', async () => {
    write('broken', '')
    const { code, error } = await run('--since', at('02:00'))
    assert.equal(code, 1)
    assert.match(error, /Bad message/)
    assert.doesNotMatch(error, /was searched/)
  })

  it('merges the hosts by time, and says how far back each one goes', async () => {
    const address = '/ip4/127.0.0.1/tcp/1/p2p/peer'
    const hosts = ['a', 'b'].map((name) => ({ name, ssh: name, address, group: 'shop' }))
    const context = join(directory, 'upstart-fleet.yaml')
    await FleetContext.create(context, { name: 'shop', root: 'root.json', hosts })
    write('a/reply', toLines([{ object: 'Cart', lines: STORED }]))
    write('a/journal', toLines(JOURNAL))
    write('b/reply', toLines([{ object: 'Cart', lines: [stored('05:00', 'dawn')] }]))
    const options = { hosts: ['a', 'b'], context, last: 40, since: Date.parse(at('02:00')), json: true }
    const { json } = await logs(options, 'Cart', { out: () => undefined, error: () => undefined })
    const { lines, searched } = json as { lines: { host: string; text: string }[]; searched: any[] }
    assert.deepEqual(
      lines.map(({ host, text }) => `${host} ${text}`),
      ['a Error: the disk is full', 'b dawn', 'a morning', 'a GET /health']
    )
    assert.deepEqual(searched.map(({ host, isComplete }) => `${host} ${isComplete}`).sort(), ['a true', 'b false'])
  }).timeout(60_000)

  it('refuses a time that it cannot use, and flags that contradict it', async () => {
    for (const words of [['night'], ['2999-01-01'], ['1h', '--follow'], ['1h', '--last', '5']])
      assert.equal((await run('--since', ...words)).code, 2, words.join(' '))
  })
})
