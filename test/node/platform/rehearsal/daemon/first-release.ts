/** Takes an application from its directory in a site to two peers that each run it. */
import assert from 'node:assert/strict'
import { readFile } from 'node:fs/promises'
import { freePort } from '../../../../harness/free-port.ts'
import { Repository } from '../../../../harness/repository.ts'
import type { Site } from './site.ts'

export const HOSTS = ['a', 'b']
const MAX_LINES = 10
/** Debian's Python comes first, and the fixed waiting times are shortened. */
const ENVIRONMENT = { PATH: `/usr/bin:${process.env['PATH']}`, UPSTART_TEST_SPEED: '20' }

/**
 * Takes the four steps to a first installation, and returns the port of each host. The site stands for `fleet new`, and the
 * peers with their roster for `host add`, which needs ssh. Nobody edits the service file.
 */
export async function installApplication(site: Site, directory: string, service: string): Promise<number[]> {
  const repository = new Repository(site.at(directory))
  const ports = [await freePort(), await freePort()]
  for (const [at, host] of HOSTS.entries())
    await site.start(host, ['--proxy', `${service}=127.0.0.1:${ports[at]}`], undefined, ENVIRONMENT)
  await site.until('both peers have joined', ({ peers }) => peers.length === HOSTS.length)
  await site.upstart('roster --group g')
  await site.upstart(`init --app ${directory} --each-host`)
  const file = await readFile(repository.path('upstart-service.yaml'), 'utf8')
  assert.ok(file.trimEnd().split('\n').length <= MAX_LINES, file)
  repository.commit('the first release')
  await site.upstart(`deploy ${directory}`)
  assert.equal(repository.git('status', '--porcelain'), '')
  return ports
}
