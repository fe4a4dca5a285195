/** Starts the private server for a copy of the service's database, and points the rehearsed code at it (SPEC Q42). */
import { join } from 'node:path'
import { COPY_CERTIFICATE, COPY_PORT } from '../../host-protocol/database-copy.ts'
import { findProgram } from '../../os/processes.ts'
import { placeOf } from '../coverage.ts'
import type { Gap } from '../report.ts'
import {
  type Address,
  type CopyPlace,
  formatCopyAddress,
  parseAddress,
  redirectVariables,
  toVariables
} from './address.ts'
import { LiveDatabase, type Route, titleOf } from './live-database.ts'
import { NotRehearsed } from './obstacles.ts'
import type { DatabasePlan } from './plan.ts'
import { PrivateServer } from './private-server.ts'
import { explainMissing, listInstallations, type Programs } from './programs.ts'

export interface StartedCopy {
  server: PrivateServer
  live: LiveDatabase
  /** The major version of the private server. */
  major: number
  /** What the copy cannot show. */
  gaps: Gap[]
}

function readAddress({ variables }: DatabasePlan, name: string): Address {
  const value = variables[name]
  if (value === undefined) throw new NotRehearsed(`the service has no variable or secret ${name}; correct "database"`)
  const address = parseAddress(value)
  if (address === undefined)
    throw new NotRehearsed(`${name} is not a URL; write it as postgres://USER:PASSWORD@HOST/NAME`)
  return address
}

function listGaps({ facts, omitted }: LiveDatabase, major: number): Gap[] {
  const gaps = omitted.map((table): Gap => {
    return { ...placeOf('row', titleOf(table)), cause: 'scope', reason: 'the service has no privilege on it' }
  })
  if (major === facts.major) return gaps
  const element = `behaviour of PostgreSQL ${facts.major}`
  return [{ kind: 'data', name: '', element, cause: 'scope', reason: `the host has PostgreSQL ${major}` }, ...gaps]
}

export async function startCopy(plan: DatabasePlan, programs: Programs): Promise<StartedCopy> {
  const { settings, variables, grants, directory, code, port = COPY_PORT } = plan
  const { postgres, direct = postgres } = settings
  const addresses = new Map([postgres, direct].map((name) => [name, readAddress(plan, name)]))
  const installations = await listInstallations(programs, plan.installations)
  const routeTo = (name: string): Route => ({
    name,
    access: { ...grants, variables: toVariables(addresses.get(name)!, variables) }
  })
  const own = direct === postgres ? undefined : routeTo(postgres)
  const live = await LiveDatabase.inspect(programs, installations.at(-1)!.directory, routeTo(direct), own)
  const { facts } = live
  const installation = installations.find(({ major }) => major >= facts.major)
  if (installation === undefined) throw explainMissing(facts.major)
  const logins = [...new Set([live.serviceUser, facts.user])]
  const server = await PrivateServer.start({
    programs,
    installation,
    live,
    directory: join(directory, 'postgres'),
    logins
  })
  const placeOfCopy = (name: string): CopyPlace => ({
    user: name === postgres ? live.serviceUser : facts.user,
    database: server.name,
    port
  })
  const redirected = redirectVariables(variables, placeOfCopy(postgres))
  for (const [name, address] of addresses) redirected[name] = formatCopyAddress(address, placeOfCopy(name))
  const openssl = facts.usesTls ? findProgram('openssl') : null
  if (openssl !== null) {
    await server.createCertificate(openssl)
    Object.assign(redirected, { NODE_EXTRA_CA_CERTS: COPY_CERTIFICATE, PGSSLROOTCERT: COPY_CERTIFICATE })
  }
  await code.redirect({ variables: redirected }, server.socketDirectory)
  return { server, live, major: installation.major, gaps: listGaps(live, installation.major) }
}
