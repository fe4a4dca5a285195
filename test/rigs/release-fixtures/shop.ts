/**
 * Creates the fixtures of a one-peer fleet whose class is upgraded by a form, from the hand-written sources in `programs/shop`.
 * The data directory is saved twice: `shop-2` serves version 2, and `shop-3` has rolled that version back. Both contain a
 * replicated class, and values that only one of the versions can express. `shop.news.json` holds a caller's position in the
 * change feed of the replicated class.
 */
import { cpSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { Daemons } from '../../../test/harness/daemons.ts'
import { FAR, type Place, startPeer, until, upstart } from './programs.ts'

/** The peer's options. Tests use them to start the peer again. */
export const SHOP_PEER = ['--root', 'shop.root.json', '--group', 'shop', '--service', 'Orders', '--service', 'Queue']

/** @param fleet a place whose directory contains the keys `root`, `operator` and `alice` */
export async function storeShop(fleet: Place, sources: string): Promise<void> {
  const place: Place = { ...fleet, environment: {} }
  const file = (name: string): string => join(place.directory, name)
  const run = (...args: string[]) => upstart(place, ...args)
  const daemons = new Daemons(place.directory, 'shop.root.json')
  const serves = (version: number) =>
    until(`the shop serves version ${version}`, async () => {
      const { Orders, Queue } = (await run('status')).objects
      return Orders?.version === version && Orders.serving && Queue?.serving
    })
  const start = async () => {
    place.environment['UPSTART_PEER'] = (await startPeer(daemons, place, 'shop-3', ...SHOP_PEER)).addresses[0]!
  }
  const stop = async () => {
    await daemons.stop(daemons.all.at(-1)!, 'SIGTERM')
    // The compile caches are specific to this version of Node, and the peer recreates its disk reserve.
    for (const made of ['compiled', 'host/compiled', 'ballast']) rmSync(file(`shop-3/${made}`), { recursive: true })
  }

  const roles = ['--root', 'root.pub', '--release', 'alice.pub', '--operator', 'operator.pub']
  await run('root', 'new', '--open', ...roles, '--sign', 'root', '-o', 'shop.root.json', ...FAR)
  place.environment['UPSTART_ROOT'] = 'shop.root.json'
  const pack = ['pack', '--sign', 'alice', ...FAR]
  await run(...pack, join(sources, 'v1'), '-o', 'shop1.upgrade')
  await run(...pack, join(sources, 'v2'), '-o', 'shop2.upgrade', '--parent', 'shop1.upgrade')
  try {
    await start()
    await run('roster', '--group', 'shop', '--sign', 'operator', ...FAR)
    await run('inject', 'shop1.upgrade')
    await serves(1)
    // Version 2 rounds this price.
    await run('call', 'Orders', 'order', 'ink', '1.234', '--at', '1')
    await run('call', 'Queue', 'join', 'first', 'ann', '--at', '1')
    writeFileSync(file('shop.news.json'), JSON.stringify(await run('call', 'Queue', 'news', '--at', '1')))
    await run('call', 'Queue', 'join', 'second', 'bob', '--at', '1')
    await run('inject', 'shop2.upgrade')
    await until('the rounded price halts version 2', async () =>
      (await run('status')).fleetProblems.some(({ kind }: any) => kind === 'rehearsal-finding')
    )
    await run('accept', '2', '--sign', 'operator', ...FAR)
    await serves(2)
    await run('call', 'Orders', 'sell', 'pen', '250', 'box', '--at', '2')
    await stop()
    cpSync(file('shop-3'), file('shop-2'), { recursive: true, verbatimSymlinks: true })

    await start()
    await serves(2)
    await run('undo', '--sign', 'alice', '-o', 'shop3.upgrade')
    await serves(3)
    const parents = [1, 2, 3].flatMap((version) => ['--parent', `shop${version}.upgrade`])
    // Version 4 is not injected here. Tests inject it later.
    await run(...pack, join(sources, 'v4'), '-o', 'shop4.upgrade', ...parents)
    await stop()
  } finally {
    await daemons.end('SIGTERM')
  }
}
