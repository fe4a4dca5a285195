/** The unit by which systemd starts a program as its peer did (SPEC Z13). */
import { accessSync, constants } from 'node:fs'
import { dirname, join, resolve } from 'node:path'
import type { ObjectProgram } from '../../src/upgrade/program.ts'
import { PATH } from '../program/process.ts'

/** Where a program listens if neither its upgrade nor its peer tells a port that its clients know. */
const ANY_PORT = 8080

export interface UnitInit {
  /** Name of the class. */
  name: string
  version: number
  program: ObjectProgram
  /** Absolute paths: where it starts, and its state. */
  directory: string
  state: string
  /** Of the peer, for programs that read them. */
  peer: string
  /** User by name; undefined: root. */
  user: string | undefined
  /** Port by which clients of this version reach it at present; undefined if it is not known. */
  port: number | undefined
}

export interface ServiceUnit {
  /** Name of its file. */
  file: string
  text: string
  /** Null: it listens on a socket. */
  port: number | null
  notes: string[]
}

export function unitOf({ name, version, program, directory, state, peer, user, port }: UnitInit): ServiceUnit {
  const { command, listen, environment } = program
  const unit = name.replace(/([a-z\d])([A-Z])/g, '$1-$2').toLowerCase()
  const listens = listen === 'socket' ? null : (port ?? (typeof listen === 'number' ? listen : ANY_PORT))
  const variables = {
    ...{ PATH, HOME: directory, LANG: 'C.UTF-8' },
    ...{ UPSTART_STATE: state, UPSTART_PEER: peer, UPSTART_GROUP: '', UPSTART_VERSION: String(version) },
    ...(listens === null ? { UPSTART_SOCKET: `/run/${unit}/http.sock` } : { PORT: String(listens) })
  }
  const [first, ...others] = command
  const lines = [
    `# ${name}, version ${version}, as its peer ran it. "upstart leave --export" has written this file.`,
    '[Unit]',
    `Description=${name}, version ${version}`,
    'Wants=network-online.target',
    'After=network-online.target',
    '',
    '[Service]',
    ...(user === undefined ? [] : [`User=${user}`]),
    `WorkingDirectory=${directory.replaceAll('%', '%%')}`,
    ...(listens === null ? [`RuntimeDirectory=${unit}`] : []),
    ...Object.entries(variables).map(([variable, value]) => `Environment=${quoted(`${variable}=${value}`, false)}`),
    ...(environment === undefined ? [] : [`EnvironmentFile=${environment.file}`]),
    `ExecStart=${[quoted(programAt(first!, directory)), ...others.map((word) => quoted(word))].join(' ')}`,
    'Restart=on-failure',
    '',
    '[Install]',
    'WantedBy=multi-user.target',
    ''
  ]
  const notes = notesOn(name, program, port, listens)
  // The unit that a peer has adopted may have the plain name, and is still kept from starting.
  return { file: `${unit}-exported.service`, text: lines.join('\n'), port: listens, notes }
}

/** What the program had from its peer, and its operator has to look after. */
function notesOn(name: string, program: ObjectProgram, known: number | undefined, port: number | null): string[] {
  const { command, listen, calls, early } = program
  const called = Object.keys(calls).join(', ')
  const node = dirname(process.execPath)
  return [
    called !== '' && `${name} calls ${called} through its peer, which it lacks from now on`,
    early === true && `${name} opens its state at "POST /start", which its peer sent: add that to its unit`,
    port !== null &&
      known === undefined &&
      `if clients reached ${name} at another port than ${port}, change PORT in its unit`,
    typeof listen === 'number' && port !== listen && `if ${name} does not read PORT, it listens on ${listen}`,
    command.some((word) => /\b(node|npm|npx|node_modules)\b/.test(word)) &&
      !['/usr/bin', '/usr/local/bin'].includes(node) &&
      `${name} runs with the node in ${node}: before you remove that, name another one in its unit`
  ].filter((note) => note !== false)
}

/** systemd wants the whole path of a program, and looks in other places than peers. */
function programAt(name: string, directory: string): string {
  if (name.includes('/')) return resolve(directory, name)
  const isThere = (path: string): boolean => {
    try {
      accessSync(path, constants.X_OK)
      return true
    } catch {
      return false
    }
  }
  return (
    PATH.split(':')
      .map((one) => join(one, name))
      .find(isThere) ?? name
  )
}

/** A word as systemd reads it. In commands it replaces variables, too, which are for the program itself. */
function quoted(word: string, isCommand = true): string {
  const escaped = word.replace(/[\\"]/g, String.raw`\$&`).replaceAll('\n', String.raw`\n`).replaceAll('%', '%%')
  const text = isCommand ? escaped.replaceAll('$', '$$$$') : escaped
  return /^[\w@+=:,./$-]+$/.test(text) ? text : `"${text}"`
}
