/**
 * The variables of a running service (SPEC C31). Every peer gets the bundle, so it has the names of all variables, and values only if they
 * are the port, paths, or confirmed by the author. The others are in a file on each host.
 */

import { existsSync } from 'node:fs'
import { formatVariables } from '../../library/program/host-variables.ts'
import { placed, type RunningService } from './running-service.ts'
import { fileNameOf } from './scaffold.ts'

export interface HostVariables {
  /** Absolute path on each host. */
  file: string
  names: string[]
  /** Its contents on this host; null where it exists already. */
  text: string | null
}

export interface ServiceVariables {
  bundled: [name: string, value: string][]
  host: HostVariables | null
}

const DIRECTORY = '/etc/upstart-peer'
const PATH = /^\/[\w@%+=:,./ -]*$/
/** A key in Base64 may begin with a slash, but no directory has its name. */
const isPath = (value: string): boolean => PATH.test(value) && existsSync(`/${value.split('/')[1]}`)
/** Words that node and its frameworks define. */
const MODES = /^(production|development|test|staging)$/

function isPublic({ port, published }: RunningService, name: string, value: string): boolean {
  if (published.has(name) || value === '' || isPath(value)) return true
  if (name === 'NODE_ENV') return MODES.test(value)
  // An address to listen on, with or without a host.
  return new RegExp(`^([\\d.]*|\\[[\\da-f:]*\\]|localhost)?:?${port}$`).test(value)
}

export function variablesOf(service: RunningService): ServiceVariables {
  const { name, variablesFile } = service
  const all = Object.entries(service.environment).filter(([variable]) => variable !== 'PORT')
  const secret = all.filter(([variable, value]) => !isPublic(service, variable, value))
  const bundled = all.filter((one) => !secret.includes(one))
  if (secret.length === 0) return { bundled, host: null }
  const names = secret.map(([variable]) => variable)
  const values = secret.map(([variable, value]) => [variable, placed(service, value)] as const)
  // The file of the unit is used only if it gives the service exactly what it had.
  const isSame =
    variablesFile !== undefined &&
    values.every(([variable, value]) => variablesFile.values[variable] === value) &&
    Object.entries(variablesFile.values).every(([variable, value]) => service.environment[variable] === value)
  if (isSame) return { bundled, host: { file: variablesFile.path, names, text: null } }
  const text = formatVariables(values)
  return { bundled, host: { file: `${DIRECTORY}/${fileNameOf(name)}.env`, names, text } }
}
