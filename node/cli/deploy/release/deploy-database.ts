/** Checks that `migrateOnce` will be rehearsed on a copy of its database, unless the author has declined that (SPEC L54). */

import { Refusal } from '../../../../src/errors.ts'
import { option, step, upstart } from '../../../../src/remedy.ts'
import type { ServiceFile } from '../../../authoring/application/service-file.ts'
import { chooseRunHost } from '../../../peer/status/applications/run-hosts.ts'
import { hostOf, peerArgument } from '../../../peer/status/remedies/peer-remedies.ts'
import { nameOf } from '../../../peer/status/report/peer-status.ts'
import type { PeerStatus, Status } from '../../../peer/status/report/status.ts'

/** @throws Refusal Malformed if a new release would migrate a live database without a rehearsal, and nobody has chosen that */
export function checkDatabaseDeclared({ settings, declinesDatabase, placeOf }: ServiceFile): void {
  if (settings.migrateOnce === undefined || settings.database !== undefined || declinesDatabase === true) return
  const problem = `${placeOf('migrateOnce')}: "migrateOnce" needs the key "database", because a migration of a live database cannot be taken back`
  throw new Refusal('Malformed', problem, {
    fix: [
      option(
        'repair',
        'to rehearse it on a copy of PostgreSQL',
        step('name the variable with the address, as in "database: { postgres: DATABASE_URL }"')
      ),
      option('force', 'to run it without a rehearsal, as other databases require', step('write "database: none"'))
    ]
  })
}

function findLack({ isUnconfined, lacksPostgres }: PeerStatus): { what: string; fix: string } | undefined {
  if (isUnconfined) return { what: 'a sandbox', fix: 'run "apt-get install bubblewrap", and restart the peer' }
  if (!lacksPostgres) return undefined
  const fix = 'install those of the database\'s version, as with "apt-get install postgresql-17"'
  return { what: 'the server programs of PostgreSQL', fix }
}

/**
 * @param wanted the id of the peer that the operator has chosen for the run
 * @throws Refusal HostNotPrepared
 */
export function checkDatabaseHost(
  { settings }: ServiceFile,
  status: Status,
  object: string,
  hosts: readonly PeerStatus[],
  wanted: string | undefined
): void {
  if (settings.database === undefined) return
  const { peer } = chooseRunHost(status, object, hosts, wanted)
  const host = hosts.find((one) => one.peer === peer)!
  const lack = findLack(host)
  if (lack === undefined) return
  const other = hosts.find((one) => !one.missed && findLack(one) === undefined)
  const move = other && step('use another host', upstart`deploy --migrate-on ${peerArgument(status, other.peer)}`)
  const problem = `nothing was built, because ${nameOf(host)} lacks ${lack.what}, and so cannot rehearse "migrateOnce"`
  throw new Refusal('HostNotPrepared', problem, {
    fix: [
      option('repair', null, step(lack.fix, null, hostOf(status, peer))),
      ...(move === undefined ? [] : [option('proceed', null, move)]),
      option('force', 'to release anyway, and accept that it is not rehearsed', step('pass --no-host-check'))
    ]
  })
}
