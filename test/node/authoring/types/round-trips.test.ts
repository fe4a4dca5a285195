/** SPEC U21, H16: drawn values make the round trip through both clients, the gateway, a store and an upgrade. */
import assert from 'node:assert/strict'
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { createTestGroup } from '../../../../node/authoring/testing/index.ts'
import { extractDeclarations } from '../../../../node/authoring/types/declarations.ts'
import { pythonClient } from '../../../../node/authoring/types/python-client.ts'
import { typescriptClient } from '../../../../node/authoring/types/typescript-client.ts'
import type { Value } from '../../../../src/versions/author-api.ts'
import { exportSources } from '../../../harness/frozen-release.ts'
import { openShopGateways, sent, sentArguments } from './generated-clients.ts'
import { playRoundTrips, type Subject } from './round-trips.ts'

/** Packing takes too long for the quick suite, so the classes run in a test group. The long test uses bundles and the real store. */
async function startInMemory(sources: string[]): Promise<Subject> {
  const paths = sources.map((one) => join(one, 'shop.ts'))
  const hooks = exportSources()
  const [First, Second] = await Promise.all(
    paths.map(async (path) => (await import(pathToFileURL(path).href)).default)
  ).finally(() => hooks.deregister())
  const group = await createTestGroup({ classes: { Shop: { object: First, upgrades: [{ object: Second }] } } })
  const peer = group.peers[0]!
  const call = async (version: number, method: string, ...args: Value[]) =>
    sent(await peer.object('Shop', version)[method](...sentArguments(args)))
  const gateways = await openShopGateways(join(sources[0]!, 'shop.ts'), call)
  return {
    async writeClients(lib) {
      const names = Object.keys(First.methods)
      const methods = names.map((name) => ({ name, isRepeatable: false }))
      const plan = { className: 'Shop', version: 1, methods, types: extractDeclarations(paths[0]!, 'Shop', names).text }
      mkdirSync(lib)
      writeFileSync(join(lib, 'shop.ts'), typescriptClient(plan).text)
      writeFileSync(join(lib, 'shop.py'), pythonClient(plan).text)
    },
    url: (version) => gateways[version - 1]!.url,
    call,
    advance: () => peer.upgrade('Shop'),
    async close() {
      for (const one of gateways) await one.close()
      await group.close()
    }
  }
}

describe('round trips of drawn values', function () {
  this.timeout(60_000)

  it('U21, H16: each value comes back equal, or is refused before it is executed', async () => {
    const directory = mkdtempSync(join(tmpdir(), 'upstart-round-trips-'))
    try {
      const { kept, refused, asJson } = await playRoundTrips(
        directory,
        1,
        { methods: 8, hasRollback: false },
        startInMemory
      )
      assert.ok(kept > refused && refused > 0 && asJson > 0)
    } finally {
      rmSync(directory, { recursive: true })
    }
  })
})
