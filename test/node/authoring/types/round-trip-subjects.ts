/** Runs the packed classes whose round trips are tested, either in this process or on real peers (SPEC U21, H16). */
import assert from 'node:assert/strict'
import { join } from 'node:path'
import { packWithRollback } from '../../../../node/authoring/pack/rollback/pack-rollback.ts'
import { writeRollback } from '../../../../node/authoring/pack/rollback/rollback-file.ts'
import { openUpgradeFile } from '../../../../node/peer/bundles/upgrade-file.ts'
import type { Value } from '../../../../src/versions/author-api.ts'
import { freePort } from '../../../harness/daemons.ts'
import { type LiveFleet, until } from '../../../harness/fleet.ts'
import { FAR } from '../../../src/upgrade/fleet.ts'
import { runUpstart } from '../../cli/run-upstart.ts'
import { PackedNode } from '../../library/forms/packed-node.ts'
import { envelopeOf, packVersions, rollbackOf } from '../../library/forms/packed-versions.ts'
import { openShopGateways, sent, sentArguments } from './generated-clients.ts'
import type { Subject } from './round-trips.ts'

const initClient = (first: string) => async (lib: string) => {
  const { code, out, error } = await runUpstart(['init', '--client', lib, '--parent', first])
  assert.deepEqual([code, error, out.includes('left out')], [0, '', false])
}

/** The packed class runs in this process, behind real gateways. */
export async function startHere(directory: string, sources: string[]): Promise<Subject> {
  const files = (await packVersions(directory, sources)).map(({ file }) => file)
  const node = await PackedNode.start(join(directory, 'node'), 'Shop', [...files, await rollbackOf(files[1]!)])
  const call = async (version: number, method: string, ...args: Value[]) =>
    sent(await node.call(version, method, ...sentArguments(args)))
  const gateways = await openShopGateways(join(sources[0]!, 'shop.ts'), call)
  return {
    writeClients: initClient(files[0]!),
    url: (version) => gateways[version - 1]!.url,
    call,
    advance: () => node.upgrade(),
    async close() {
      for (const one of gateways) await one.close()
      await node.close()
    }
  }
}

/** @returns the signed files of both versions and of the rollback */
async function packSigned(fleet: LiveFleet, sources: string[]): Promise<string[]> {
  const files: string[] = []
  const signers = fleet.keys.release.slice(0, 2)
  for (const source of sources) {
    const out = `${source}.upgrade`
    const parents = await Promise.all(files.map(envelopeOf))
    await packWithRollback({ source, fleet: fleet.keys.trust.fleet, parents, files, expiresMs: FAR, out, signers })
    files.push(out)
  }
  const second = await openUpgradeFile(files[1]!)
  const out = join(fleet.directory, 'undo.upgrade')
  await writeRollback({
    upgrade: second.envelope,
    bundle: second.bundle(),
    out,
    expiresMs: FAR,
    signers: async () => signers
  })
  await second.close()
  return [...files, out]
}

/** One peer has the gateways, and the other one hosts the object. */
export async function startPeers(fleet: LiveFleet, sources: string[]): Promise<Subject> {
  const [first, second, rollback] = (await packSigned(fleet, sources)) as [string, string, string]
  const ports = [await freePort(), await freePort()]
  const host = await fleet.processes.spawn({ name: 'host', group: 'g0', bootstrap: [] })
  const gateways = ports.flatMap((port, at) => ['--gateway', `Shop@${at + 1}=127.0.0.1:${port}`])
  await fleet.spawn('gateway', 'g1', host.addresses, { flags: ['--service', 'Other', ...gateways] })
  const client = await fleet.client(host.addresses)
  const url = (version: number) => `http://127.0.0.1:${ports[version - 1]}`
  const describeHost = async () => (await client.status()).peers.find(({ peer }) => peer === host.peer)
  const serves = async (version: number) => {
    const own = (await describeHost())?.objects['Shop']
    return own?.version === version && own.serving
  }
  const reach = (version: number) =>
    until(`the host serves version ${version}`, () => serves(version), 60_000, describeHost)
  await client.injectUpgrade(first)
  await reach(1)
  await client.injectUpgrade(second)
  await until('version 2 is served', async () => (await fetch(`${url(2)}/call/Shop/count`, { method: 'POST' })).ok)
  let current = 1
  return {
    writeClients: initClient(first),
    url,
    call: (version, method, ...args) => client.call({ class: 'Shop', version, method, args }),
    async advance() {
      current += 1
      if (current === 3) await client.injectUpgrade(rollback)
      else await client.injectStatement(fleet.statement({ what: 'approve', target: (await envelopeOf(second)).hash }))
      await reach(current)
    },
    close: async () => undefined
  }
}
