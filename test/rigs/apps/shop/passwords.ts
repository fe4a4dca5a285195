/** The part of the shop in which its database password is mistyped, and then changed. */
import { writeFileSync } from 'node:fs'
import { listFailed, visit } from './customers.ts'
import { HOSTS, type Observation, SECRETS, type Shop, waitFor } from './shop.ts'

const FIRST = 'correct-horse'
const MISTYPED = 'corrcet-horse'
const SECOND = 'battery-staple'

/** Sends the password of the role `clerk`, in a file that was written for dotenv. */
async function send(shop: Shop, password: string): Promise<{ code: number | null; output: string }> {
  const url = shop.database.url.replace('shop@', `clerk:${password}@`)
  writeFileSync(shop.project.path(SECRETS), `DATABASE_URL=${url} # renewed in May\nSECRET_KEY=only-for-practice\n`)
  const exit = await shop.fleet.attempt('secrets', SECRETS, '--format', 'dotenv')
  if (exit.output.includes(password)) throw new Error('"upstart secrets" has printed the password')
  return exit
}

async function countServing({ origin }: Shop): Promise<number> {
  const visits = await Promise.all(HOSTS.map((host) => visit(`${origin}/?host=${host}`)))
  return visits.length - listFailed(visits).length
}

async function mistype(shop: Shop): Promise<Observation> {
  const began = Date.now()
  const { code, output } = await send(shop, MISTYPED)
  const serving = await countServing(shop)
  const back = await shop.fleet.attempt('secrets', '--previous')
  const isUnchanged = back.code === 0 && !back.output.includes('restarted')
  const failed = listFailed(shop.customers.since(began))
  const hosts = new Set(failed.map(({ host }) => host)).size
  return {
    subject: 'a mistyped database password',
    target: 'one host tries it and returns by itself, and --previous then changes nothing',
    observed: `${failed.length} requests failed on ${hosts} of 3 hosts; secrets exited with ${code}, and ${serving} hosts served; --previous changed ${isUnchanged ? 'nothing' : 'SOMETHING'}`,
    isMet: [code === 1, hosts <= 1, serving === HOSTS.length, isUnchanged, output.includes('has returned')].every(
      Boolean
    )
  }
}

async function correctOutage(shop: Shop): Promise<Observation> {
  await shop.database.query(`ALTER ROLE clerk PASSWORD '${SECOND}'`)
  await shop.database.query("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = 'clerk'")
  await waitFor('every host fails', async () => (await countServing(shop)) === 0)
  const { code } = await send(shop, SECOND)
  const serving = await countServing(shop)
  return {
    subject: 'a password that the database has changed first',
    target: 'the failing hosts all get the new one',
    observed: `secrets exited with ${code}, and ${serving} hosts served`,
    isMet: code === 0 && serving === HOSTS.length
  }
}

export async function* changePassword(shop: Shop): AsyncGenerator<Observation> {
  await shop.database.query(`CREATE ROLE clerk LOGIN SUPERUSER PASSWORD '${FIRST}'`)
  const began = Date.now()
  const { code } = await send(shop, FIRST)
  const visits = shop.customers.since(began)
  const failed = listFailed(visits).length
  yield {
    subject: 'a new database password',
    target: 'no request fails',
    observed: `secrets exited with ${code}, and ${failed} of ${visits.length} requests failed`,
    isMet: code === 0 && failed === 0
  }
  yield await mistype(shop)
  yield await correctOutage(shop)
}
