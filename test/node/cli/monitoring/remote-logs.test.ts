/** Stand-ins for `ssh`, `sudo` and `runuser` run the remote command in a local shell. */
import assert from 'node:assert/strict'
import { existsSync } from 'node:fs'
import { mkdtemp, readFile, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { FleetContext } from '../../../../node/cli/context/context-file.ts'
import { readRemoteLog } from '../../../../node/cli/monitoring/remote-logs.ts'
import { until } from '../../../harness/fleet.ts'
import { removeDirectory } from '../../../harness/removal.ts'
import { inProcess } from '../in-process.ts'

const LINE = JSON.stringify({ at: '2026-12-22T09:40:00.123Z', by: 'Cart@1', text: 'started\u0007\u001b[2J' })
const ADDRESS = '/ip4/127.0.0.1/tcp/1/p2p/peer'

const programsIn = (directory: string) => ({
  // The shell is a child, so that it outlives a killed ssh as a remote command does.
  ssh: `while [ "$1" != -- ]; do shift; done\n[ "$2" != down ] || exit 255\necho "$2" > ${directory}/destination
mkfifo ${directory}/errors$$; exec 3<&0; sh -c "$3" <&3 2> ${directory}/errors$$ &
case "$2" in *follower) exec cat ${directory}/errors$$ >&2;; esac
cat ${directory}/errors$$ >&2; wait $!`,
  sudo: 'shift; exec "$@"',
  runuser: `printf '%s|' "$@" > ${directory}/arguments
printf %s "$UPSTART_HIDE_CHECKS" > ${directory}/hides
case "$*" in
  *' Missing') echo '{"error":{"name":"Usage","message":"there is no output from this object"}}'; exit 2;;
  *' Garbled') echo 'hello';;
  *--no-follow*) printf '%s\\n' '{"object":"Cart","lines":[${LINE}]}';;
  *) trap 'touch ${directory}/stopped; kill $!; exit' TERM; printf '%s\\n' '${LINE}'; sleep 60 & wait;;
esac`
})

describe('upstart logs --host', () => {
  const path = process.env['PATH']
  let directory: string
  let context: FleetContext
  const logs = (...words: string[]) => inProcess(directory, ['logs', ...words], 'upstart')
  const read = (name: string) => readFile(join(directory, name), 'utf8')
  before(async () => {
    directory = await mkdtemp(join(tmpdir(), 'upstart-logs-'))
    for (const [name, script] of Object.entries(programsIn(directory)))
      await writeFile(join(directory, name), `#!/bin/sh\n${script}\n`, { mode: 0o755 })
    const destinations = { 'web-1': 'ops@shop-1', 'web-2': 'down', 'web-3': undefined, 'web-4': 'follower' }
    const hosts = Object.entries(destinations).map(([name, ssh]) => ({ name, ssh, address: ADDRESS, group: 'shop' }))
    context = await FleetContext.create(join(directory, 'upstart-fleet.yaml'), {
      name: 'shop',
      root: 'root.json',
      hosts
    })
    process.env['PATH'] = `${directory}:${path}`
  })
  after(() => {
    process.env['PATH'] = path
    removeDirectory(directory)
  })

  it("reads the log as the peer's account, and escapes what the host sends", async () => {
    const { code, out } = await logs("Cart's; true", '--host', 'web-1', '--no-follow', '--last', '7')
    assert.deepEqual([code, out], [0, '2026-12-22 09:40:00  Cart@1  started\\u0007\n'])
    assert.equal(await read('destination'), 'ops@shop-1\n')
    assert.equal(
      await read('arguments'),
      "-u|upstart-peer|--|upstart|logs|--json|--last|7|--no-follow|--|Cart's; true|"
    )
  })

  it('asks the host to leave out health checks, unless --all or --json is given', async () => {
    for (const [flags, hides] of [
      [[], '1'],
      [['--all'], ''],
      [['--json'], '']
    ] as const) {
      await logs('Cart', '--host', 'web-1', '--no-follow', ...flags)
      assert.equal(await read('hides'), hides)
    }
  })

  it('needs no --host in a fleet of one host, even if its peer is down', async () => {
    const hosts = [{ name: 'web-1', ssh: 'ops@single', address: ADDRESS, group: 'shop' }]
    await FleetContext.create(join(directory, 'single.yaml'), { name: 'shop', root: 'root.json', hosts })
    assert.equal((await logs('Cart', '--no-follow', '--context', 'single.yaml')).code, 0)
    assert.equal(await read('destination'), 'ops@single\n')
  })

  it('each mistake has its own error', async () => {
    for (const [object, host, name] of [
      ['Missing', 'web-1', 'Usage'],
      ['Garbled', 'web-1', 'HostFailed'],
      ['Cart', 'web-2', 'Unreachable'],
      ['Cart', 'web-3', 'Usage'],
      ['Cart', 'web-9', 'Usage']
    ] as const)
      assert.equal(JSON.parse((await logs(object, '--host', host, '--no-follow', '--json')).out).error.name, name, host)
    assert.equal((await logs('Cart', '--host', 'web-1', '--context', 'none')).code, 2)
  })

  it('the command on the host stops when the reader has gone', async () => {
    for await (const { lines } of readRemoteLog(context, {
      host: 'web-4',
      name: 'Cart',
      data: undefined,
      last: 1,
      follows: true
    })) {
      assert.equal(lines[0]!.by, 'Cart@1')
      break
    }
    await until('it has stopped', () => existsSync(join(directory, 'stopped')))
  }).timeout(60_000)
})
