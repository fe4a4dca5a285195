/** Runs the benchmark's service from a service file, because a peer counts routes only for an application. */
import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { TillFleet } from '../../../harness/till-fleet.ts'

/** @param program the launcher of the peer, if it is that of another commit */
export async function startApplication(
  stack: AsyncDisposableStack,
  program?: string
): Promise<{ port: number; pids: number[] }> {
  const fleet = stack.adopt(new TillFleet(), (one) => one.close())
  await fleet.start([[]], {}, program === undefined ? [] : [program])
  fleet.commitFiles(1, {
    'upstart-service.yaml': 'name: Till\ncommand: node server.mts\nhosts: each\n',
    'server.mts': readFileSync(join(import.meta.dirname, 'service1/server.ts'), 'utf8')
  })
  const { code, error } = await fleet.sign('deploy', '--no-host-check')
  assert.equal(code, 0, error)
  const { port, daemon } = fleet.tills[0]!
  return { port, pids: [daemon.process.pid!] }
}
