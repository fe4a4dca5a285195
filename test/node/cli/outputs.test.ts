/** What happens to the output of the programs changes neither an outcome nor a service. */
import assert from 'node:assert/strict'
import { type ChildProcess, spawn } from 'node:child_process'
import { once } from 'node:events'
import { closeSync, existsSync, openSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { LiveFleet } from '../../harness/fleet.ts'

const BIN = resolve(import.meta.dirname, '../../../node/bin')
const NOBODY = '/ip4/127.0.0.1/tcp/1/p2p/12D3KooWE9ZjYQB1PF3a2QBJLTs2fLHTE6x2Tje5aEwyEZ73FwWK'

describe('outputs', function () {
  this.timeout(60_000)
  const fleet = LiveFleet.ofSuite()

  const codeOf = async (child: ChildProcess): Promise<number | null> => {
    const [code] = (await once(child, 'exit')) as [number | null]
    return code
  }
  const onFullDisk = async (program: string, ...args: string[]): Promise<{ code: number | null; error: string }> => {
    const full = openSync('/dev/full', 'w')
    const child = spawn(process.execPath, [join(BIN, program), ...args], { stdio: ['ignore', full, 'pipe'] })
    closeSync(full)
    const [code, error] = await Promise.all([codeOf(child), child.stderr!.toArray()])
    return { code, error: error.join('') }
  }

  it('wait exits with the code of its outcome, even if its output is closed', async () => {
    const flags = ['--peers', '2', '--for', '100ms', '--root', join(fleet.directory, 'root.json'), '--peer', NOBODY]
    const child = spawn(process.execPath, [join(BIN, 'upstart.js'), 'wait', ...flags], {
      stdio: ['ignore', 'pipe', 'inherit']
    })
    child.stdout.destroy()
    assert.equal(await codeOf(child), 6)
  })

  it('output that does not fit on the disk causes a failure with a message @long', async function () {
    if (!existsSync('/dev/full')) return this.skip() // lacks: a device that is always full
    for (const [program, args] of [
      ['upstart.js', ['help']],
      ['upstart.js', ['sim', '--peers', '10']],
      ['upstart-peer.js', ['--help']]
    ] as const) {
      const { code, error } = await onFullDisk(program, ...args)
      assert.equal(code, 1, program)
      assert.match(error, /^upstart(-peer)?: ENOSPC: .*\n$/m)
    }
  })

  it('a peer keeps serving when its outputs are closed @long', async () => {
    const flags = ['--data', join(fleet.directory, 'alone'), '--root', join(fleet.directory, 'root.json')]
    const child = spawn(process.execPath, [join(BIN, 'upstart-peer.js'), ...flags, '--sandbox', 'none'], {
      stdio: ['ignore', 'pipe', 'pipe']
    })
    const exit = codeOf(child)
    child.stderr.destroy()
    const [line] = await once(child.stdout, 'data')
    child.stdout.destroy()
    const { http } = JSON.parse(String(line)) as { http: string }
    for (let time = 0; time < 2; time++) {
      child.kill('SIGUSR1')
      assert.equal((await fetch(`${http}healthz`)).status, 200)
    }
    child.kill('SIGTERM')
    assert.equal(await exit, 0)
  })
})
