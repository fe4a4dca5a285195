/**
 * Writes version 1 of a service that runs already (SPEC C31): a copy of its directory without its data, and the upgrade that runs it
 * there as it is.
 */
import { Refusal } from '../../../src/errors.ts'
import { dataElsewhere, dataOf, placed, type RunningService } from './running-service.ts'
import { fileNameOf, literal, type Sources } from './scaffold.ts'
import { quoted } from './service-command.ts'
import { FILES, linkedData } from './service-copy.ts'
import { withInterpreter, withoutNpm } from './service-facts.ts'
import { variablesOf } from './service-variables.ts'

/** The upgrade that runs the service as it is. */
export async function serviceSources(service: RunningService): Promise<Sources> {
  const { name, port, isOne, needsNetwork, included } = service
  const command = await commandOf(service)
  const { host } = variablesOf(service)
  const variables =
    host === null
      ? ''
      : `
        // Every peer gets the bundle, so the values of these are in a file on each host.
        environment: ${literal({ file: host.file, names: host.names })},`
  const secrets = [...included].map((path) => `./${FILES}/${path}`)
  const named = secrets.length === 0 ? '' : `\n        files: ${literal(secrets)},`
  const object = `object: {
        command: ${literal(command)},${variables}${named}
        // Its files are installed in the state directory, and it runs there, so that all that it writes is state.
        directory: './${FILES}',
        // If it saves by a timer, and not at SIGTERM, give it the time; otherwise each upgrade loses its last writes:
        // writesWithin: '2s',
        listen: ${port},
        http: true
      }`
  const needs = needsNetwork ? ['needs: { network: true }'] : []
  const label = labelOf(name)
  const schedule = `// There is one of it: only peers that were started with --label ${label}=here host it.
      schedule: { when: where(${literal({ [label]: 'here' })}), constraints: [] }`
  const upgrade = `import { defineUpgrade${isOne ? ', where' : ''} } from 'upstart-peer'

export default defineUpgrade({
  version: 1,
  description: '${name}, as it ran before',
  classes: {
    ${name}: {
      ${[object, ...needs, ...(isOne ? [schedule] : [])].join(',\n      ')}
    }
  }
})
`
  return { 'upgrade.ts': upgrade }
}

/** What starts the peer of a host, and what gives it the data of the service there. */
export function hostCommands(service: RunningService): { peer: string; adopt: string[] } {
  const { name, port, isOne } = service
  const data = dataOf(service)
  const { host } = variablesOf(service)
  const flags = [
    ...(isOne ? [`--label ${labelOf(name)}=here`] : []),
    ...(host === null ? [] : [`--allow ${quoted(host.file)}`]),
    ...(data.length === 0 ? [] : [`--adopt ${name}`]),
    `--proxy ${name}@1=127.0.0.1:${port}`
  ]
  const from = data.map((one) => `--from ${quoted(`${one.path}=${one.name}`)}`)
  const adopt = [`upstart adopt ${name} --data PEER`, ...from, `--port ${port}`, ...(isOne ? [] : ['--each-host'])]
  return {
    peer: `upstart-peer --data PEER --root root.json ${flags.join(' ')}`,
    adopt: data.length === 0 ? [] : [`${adopt.join(' ')} --unit ${service.unit ?? 'UNIT'}`]
  }
}

/** The label of the peers that host a service of which there is one. */
const labelOf = (name: string): string => fileNameOf(name)

/** What a shell does beyond starting a program with words. */
const OPERATORS = /[;|&<>()`\n]/
const PLAIN = /^[\w@%+=:,./-]+( [\w@%+=:,./-]+)*$/
const ASSIGNMENT = /^[A-Za-z_]\w*=/

/** The command with the port and the places that it is given by the peer. */
async function commandOf(service: RunningService): Promise<string[]> {
  const { directory, port } = service
  const toldPort = (text: string): string => text.replace(new RegExp(`(?<![\\w.])${port}(?![\\w.])`, 'g'), '$PORT')
  const given = await withoutNpm(directory, service.command)
  const told = [given, ...Object.values(service.environment)].join(' ')
  const linked = await linkedData(service)
  const missing = dataElsewhere(service).find(({ path }) => !told.includes(path) && !linked.has(path))
  if (missing !== undefined)
    throw new Refusal(
      'Usage',
      `--writes ${missing.path}: this lies outside of ${directory}, and the command does not name it, so the service could not be given another place`,
      { fix: 'name it in --command, by an argument or a variable' }
    )
  const own = await withInterpreter(directory, placed(service, given).replace(/^\/\S*\//, ''))
  const assigned = variablesOf(service).bundled.map(([name, value]) => {
    const parts = toldPort(placed(service, value)).split('$PORT')
    return { name, text: `${name}=${parts.map((part) => (part === '' ? '' : quoted(part))).join('$PORT')}` }
  })
  const isNamed = assigned.some(({ name }) => new RegExp(`\\$\\{?${name}\\b`).test(own))
  const variables = assigned.map(({ text }) => text)
  // The shell replaces variables in the command before "env" sets them.
  if (isNamed) return ['sh', '-c', `export ${variables.join(' ')} && exec ${toldPort(own)}`]
  const line = [...variables, toldPort(own)].join(' ')
  if (PLAIN.test(line) && !ASSIGNMENT.test(line)) return line.split(' ')
  // The shell must not stay between the peer and the service: signals would not reach it.
  const steps = line.split(' && ')
  const last = steps.pop()!
  if (OPERATORS.test(last)) return ['sh', '-c', line]
  return ['sh', '-c', [...steps, `exec ${ASSIGNMENT.test(last) ? 'env ' : ''}${last}`].join(' && ')]
}
