/** Starts the private server for a copy of the service's database, and points the rehearsed code at it (SPEC Q42). */
import { join } from 'node:path'
import { findProgram } from '../../../base/os/processes.ts'
import { COPY_CERTIFICATE, COPY_PORT, type CopyPorts } from '../../../peer/process-protocol/database-copy.ts'
import { placeOf } from '../coverage.ts'
import type { Gap } from '../report.ts'
import {
  type Address,
  type CopyPlace,
  formatCopyAddress,
  parseAddress,
  redirectVariables,
  toVariables,
  withSystemRoots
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
    throw new NotRehearsed(`${name} is not an address; write it as postgres://USER:PASSWORD@HOST/NAME`)
  return address
}

function listGaps({ facts, omitted }: LiveDatabase, { omittedExtensions }: PrivateServer, major: number): Gap[] {
  const skip = (element: string, reason: string): Gap => ({ kind: 'data', name: '', element, cause: 'scope', reason })
  const tables = omitted.map((table): Gap => {
    const reason = table.extension === null ? 'the service has no privilege on it' : 'the copy lacks its rows'
    return { ...placeOf('row', titleOf(table)), cause: 'scope', reason }
  })
  return [
    ...(major === facts.major
      ? []
      : [skip(`behaviour of PostgreSQL ${facts.major}`, `the host has PostgreSQL ${major}`)]),
    ...omittedExtensions.map(({ name }) => skip(`the extension ${name}`, 'the host cannot load it')),
    ...tables
  ]
}

/** A sandbox may not listen on a lower port. */
const FIRST_PORT = 1024

/** An address may list several servers, each of which may have the default port. */
const listPorts = ({ access }: Route): number[] =>
  (access.variables?.['PGPORT'] ?? '').split(',').map((port) => (Number(port) >= FIRST_PORT ? Number(port) : COPY_PORT))

/** A service may have its port, its role and its database in variables of their own, so the copy responds to the same ones. */
function describePorts(routes: readonly Route[], places: readonly CopyPlace[]): CopyPorts {
  const pair = (variable: string, key: 'user' | 'database'): [string, string][] =>
    routes.flatMap(({ access }, at) => {
      const alias = access.variables?.[variable]
      return alias === undefined ? [] : [[alias, places[at]![key]]]
    })
  return {
    ports: [...new Set(routes.flatMap(listPorts))],
    aliases: { user: pair('PGUSER', 'user'), database: pair('PGDATABASE', 'database') }
  }
}

export async function startCopy(plan: DatabasePlan, programs: Programs): Promise<StartedCopy> {
  const { settings, variables, grants, directory, code, port } = plan
  const { postgres, direct = postgres } = settings
  const addresses = new Map([postgres, direct].map((name) => [name, readAddress(plan, name)]))
  const installations = await listInstallations(programs, plan.installations)
  const routes = [...addresses].map(([name, address]): Route => {
    return { name, access: { ...grants, variables: withSystemRoots(toVariables(address, variables), variables) } }
  })
  const own = direct === postgres ? undefined : routes[0]
  const live = await LiveDatabase.inspect(programs, installations.at(-1)!.directory, routes.at(-1)!, own)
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
  const places = routes.map((route) => ({
    user: route.name === postgres ? live.serviceUser : facts.user,
    database: server.name,
    port: port ?? listPorts(route)[0]!
  }))
  const redirected = redirectVariables(variables, places[0]!)
  for (const [at, [name, address]] of [...addresses].entries())
    redirected[name] = formatCopyAddress(address, places[at]!)
  const openssl = facts.usesTls ? findProgram('openssl') : null
  if (openssl !== null) {
    await server.createCertificate(openssl)
    Object.assign(redirected, { NODE_EXTRA_CA_CERTS: COPY_CERTIFICATE, PGSSLROOTCERT: COPY_CERTIFICATE })
  }
  const ports = { ...describePorts(routes, places), ...(port !== undefined && { ports: [port] }) }
  await code.redirect({ ...ports, variables: redirected }, server.socketDirectory)
  return { server, live, major: installation.major, gaps: listGaps(live, server, installation.major) }
}
