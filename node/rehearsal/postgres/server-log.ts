/**
 * Follows the log of the private server, in order to explain a failure without the values of any row (SPEC Q42). The output of a
 * client is free text, which may have those values anywhere. The server's log has the code of each error, and keeps its message apart
 * from its DETAIL and CONTEXT, so the code decides whether the message may be shown.
 */
import { createInterface } from 'node:readline'
import type { Readable } from 'node:stream'

/** Each entry begins with its process, its SQLSTATE and its role, and ends with its origin. Further lines begin with a tab. */
export const LOG_SETTINGS = {
  log_line_prefix: '%p %e %u\t',
  log_error_verbosity: 'verbose',
  log_min_error_statement: 'panic',
  log_connections: 'on'
}

const ENTRY = /^(?<pid>\d+) (?<code>\w{5}) (?<role>[^\t]*)\t(?<label>[A-Z]+): {2}(?:\k<code>: )?(?<text>.*)/
/** A function can raise any code with a message of its own. The source files of the procedural languages are named like this. */
const RAISED_BY_FUNCTION = /, pl\w*\.c:\d+$/

/** A schema, a function, a table, a type or a file does not exist, or a feature is not available. */
const MISSING_OBJECT = ['3F000', '42883', '42P01', '42704', '58P01', '0A000']
/** The server's own messages for these codes name only objects of the schema. */
const WITHOUT_VALUES: ReadonlySet<string> = new Set([
  // A constraint is violated.
  ...['23502', '23503', '23505', '23514', '23P01'],
  // A role, a database, a schema, a function, a table or a column does not exist.
  ...['28000', '3D000', '3F000', '42883', '42P01', '42703'],
  // A column, a table, a schema or another object exists already, or is still needed.
  ...['42701', '42P07', '42P06', '42710', '2BP01'],
  // A privilege, a lock or the disk space is lacking, or a value is too long or has another type.
  ...['42501', '55P03', '40P01', '53100', '22001', '42804']
])
/** The rehearsal ends sessions itself, and the first failure of a transaction makes its further statements fail. */
const CONSEQUENCES = ['57P01', '57P03', '08006', '25P02']
const MAX_ERRORS = 3
const MAX_LENGTH = 300

export class ServerLog {
  /** Whether a role of the service has tried to connect. */
  hasLogins = false
  readonly #ownRoles: readonly string[]
  /** The error of each process whose origin has not been read yet. */
  readonly #pending = new Map<string, { code: string; text: string }>()
  #errors: string[] = []
  #lastCode = ''

  /** @param administrator the role of the rehearsal itself */
  constructor(stderr: Readable, administrator: string) {
    // The server's own processes have no role, and that of a connection is unknown at first.
    this.#ownRoles = [administrator, '', '[unknown]']
    createInterface({ input: stderr }).on('line', (line) => this.#read(line))
  }

  get errors(): string[] {
    return [...this.#errors]
  }

  /** Whether the last error may be due to an extension that the copy lacks. */
  get lacksObject(): boolean {
    return MISSING_OBJECT.includes(this.#lastCode)
  }

  clear(): void {
    this.#errors = []
    this.#lastCode = ''
  }

  #read(line: string): void {
    const entry = ENTRY.exec(line)?.groups as Record<'pid' | 'code' | 'role' | 'label' | 'text', string> | undefined
    if (entry === undefined) return
    const { pid, code, role, label, text } = entry
    this.hasLogins ||= !this.#ownRoles.includes(role)
    const isError = label === 'ERROR' || label === 'FATAL'
    if (isError && !CONSEQUENCES.includes(code)) this.#pending.set(pid, { code, text })
    const error = this.#pending.get(pid)
    if (label !== 'LOCATION' || error === undefined) return
    this.#pending.delete(pid)
    const isSafe = WITHOUT_VALUES.has(error.code) && !RAISED_BY_FUNCTION.test(text)
    const shown = `SQLSTATE ${error.code}: ${isSafe ? error.text.slice(0, MAX_LENGTH) : 'its message may quote a row'}`
    this.#errors = [...this.#errors.filter((one) => one !== shown), shown].slice(-MAX_ERRORS)
    this.#lastCode = error.code
  }
}
