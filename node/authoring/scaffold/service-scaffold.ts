/** Generates the first version of an existing service, which runs a copy of the service's directory unchanged. */
import { basename } from 'node:path'
import { Refusal } from '../../../src/errors.ts'
import { quoted } from '../../../src/shell-words.ts'
import { addressesOn, formatAddress, isWildcard, withoutCovered } from '../../base/os/listening-ports.ts'
import { toCommandWords } from '../../base/os/shell-line.ts'
import { isOwnHost } from '../../peer/config/http-address.ts'
import { isInterpreter } from '../pack/programs/started-program.ts'
import {
  dataElsewhere,
  type HostSetup,
  listHostFiles,
  listSources,
  placed,
  type RunningService,
  WHOLE
} from './running-service.ts'
import { fileNameOf, literal, type Sources, upgradeFile } from './scaffold.ts'
import { FILES, linkedData } from './service-copy.ts'
import { withInterpreter } from './service-facts.ts'
import { variablesOf } from './service-variables.ts'

/** Generates the upgrade.ts that runs the service unchanged. */
export async function serviceSources(service: RunningService, version: number): Promise<Sources> {
  const { name, port, isOne, needsNetwork, included } = service
  const command = await rewriteCommand(service)
  const { host } = variablesOf(service)
  const variables =
    host === null
      ? ''
      : `
        // Every peer gets the bundle, so the values of these variables are kept in a file on each host.
        environment: ${literal({ file: host.file, names: host.names })},`
  const secrets = [...included].map((path) => `./${FILES}/${path}`)
  const named = secrets.length === 0 ? '' : `\n        files: ${literal(secrets)},`
  const object = `object: {
        command: ${literal(command)},${variables}${named}
        // These files are installed in the state directory. The service runs there, so everything that it writes is part of its state.
        directory: './${FILES}',
        listen: ${port},
        http: true
      }`
  const files = listHostFiles(service)
  const needed = { ...(needsNetwork ? { network: true } : {}), ...(files.length === 0 ? {} : { files }) }
  const needs = Object.keys(needed).length === 0 ? [] : [`needs: ${literal(needed)}`]
  const label = fileNameOf(name)
  const schedule = `// This service runs on a single host. Only a peer that was started with --label ${label}=here runs it.
      schedule: { when: where(${literal({ [label]: 'here' })}), constraints: [] }`
  const fields = [...(version > 1 ? ['new: true'] : []), object, ...needs, ...(isOne ? [schedule] : [])]
  const text = `    ${name}: {\n      ${fields.join(',\n      ')}\n    }`
  return { 'upgrade.ts': upgradeFile(version, `${name}, as it ran before`, [text]) }
}

/** Returns the peer settings for the service's host. The peer's proxies take over the addresses on which the service listens now. */
export function describeSetup(service: RunningService, version: number): HostSetup {
  const { name, port, isOne, needsNetwork, unit = 'UNIT' } = service
  const from = listSources(service)
  const { host } = variablesOf(service)
  const addresses = addressesOn(port)
  const hosts = addresses.length === 0 ? ['127.0.0.1'] : withoutCovered(addresses)
  const settings = {
    label: isOne ? [`${fileNameOf(name)}=here`] : [],
    allow: [...(needsNetwork ? ['network'] : []), ...listHostFiles(service), ...(host === null ? [] : [host.file])],
    adopt: from.length === 0 ? [] : [name],
    proxy: hosts.map((address) => `${name}@${version}=${formatAddress({ address, port })}`)
  }
  const adopt = [...from, '--port', String(port), ...(isOne ? [] : ['--each-host']), '--unit', unit]
  const specific = addresses.filter((address) => !isWildcard(address) && !isOwnHost({ host: address, port }))
  const notes = [
    addresses.length === 0 &&
      `nothing listens on port ${port} here, so the service's addresses are unknown. If the service has clients on other hosts, replace 127.0.0.1 in --proxy`,
    specific.length > 0 &&
      `the service listens on ${specific.join(', ')}, and the peer takes over those addresses. Change the service's command or settings so that it listens on 127.0.0.1 or on all addresses`
  ].filter((note) => note !== false)
  return {
    name,
    isServer: false,
    settings,
    adopt: from.length === 0 ? undefined : adopt,
    isPortFree: addresses.length === 0,
    notes
  }
}

/** Returns the service's command, rewritten to use the port and the paths that the peer provides. */
async function rewriteCommand(service: RunningService): Promise<string[]> {
  const { directory, port } = service
  const toldPort = (text: string): string => text.replace(new RegExp(`(?<![\\w.])${port}(?![\\w.])`, 'g'), '$PORT')
  const given = service.command
  const told = [given, ...Object.values(service.environment)].join(' ')
  const linked = await linkedData(service)
  const missing = dataElsewhere(service).find(
    ({ path, name }) => name !== WHOLE && !told.includes(path) && !linked.has(path)
  )
  if (missing !== undefined)
    throw new Refusal(
      'Usage',
      `--writes ${missing.path}: this path is outside ${directory} and the command does not mention it, so the service cannot be told to use a new location`,
      { fix: 'in --command, give the service this path as an argument or an environment variable' }
    )
  // Drop the interpreter's directory. Peers look up interpreters by name, and use their own Node executable for `node`.
  const named = placed(service, given).replace(/^\/\S+/, (word) => (isInterpreter(word) ? basename(word) : word))
  const own = await withInterpreter(directory, named)
  const assigned = variablesOf(service).bundled.map(([name, value]) => {
    const parts = toldPort(placed(service, value)).split('$PORT')
    return { name, text: `${name}=${parts.map((part) => (part === '' ? '' : quoted(part))).join('$PORT')}` }
  })
  const isNamed = assigned.some(({ name }) => new RegExp(`\\$\\{?${name}\\b`).test(own))
  const variables = assigned.map(({ text }) => text)
  // The shell expands the variables of a command before it makes the assignments in front of that command.
  if (isNamed) return toCommandWords(`export ${variables.join(' ')} && ${toldPort(own)}`)
  return toCommandWords([...variables, toldPort(own)].join(' '))
}
