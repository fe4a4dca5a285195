/** The errors that keep a database from being rehearsed, and that say nothing against the release. */
import type { Obstacle } from '../report.ts'

/** The message has the cause and its fix, and is published. The `cause` may contain users' data. */
export class NotRehearsed extends Error {
  readonly obstacle: Obstacle

  constructor(message: string, options: ErrorOptions & { obstacle?: Obstacle } = {}) {
    super(message, options)
    this.obstacle = options.obstacle ?? 'error'
  }
}

/** The remedy for whatever fails in the sandbox for the old version too. */
export const OVERRIDE_VARIABLES = 'if it needs another service, set rehearse: { variables: … } in the service file'

/** Returns a handler that gives the failure of a program a message without users' data. */
export const blame =
  (message: string) =>
  (cause: unknown): never => {
    throw cause instanceof NotRehearsed ? cause : new NotRehearsed(message, { cause })
  }
