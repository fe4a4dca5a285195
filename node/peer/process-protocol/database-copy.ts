/** How the processes of a rehearsal reach the private copy of a database (SPEC Q42). */

/** The directory in a sandbox that has the socket of the copy's server. The real path would be too long for a socket. */
export const COPY_DIRECTORY = '/upstart-database'
export const COPY_PORT = 5432
export const COPY_SOCKET = `${COPY_DIRECTORY}/.s.PGSQL.${COPY_PORT}`
/** These two exist only if the live database is reached with TLS. */
export const COPY_CERTIFICATE = `${COPY_DIRECTORY}/certificate.pem`
export const COPY_KEY = `${COPY_DIRECTORY}/key.pem`

/** Where a client finds the copy on 127.0.0.1. */
export interface CopyPorts {
  ports: number[]
  /** The names by which a pooler knows the role and the database, each with the name that the server has for it. */
  aliases: Record<'user' | 'database', [alias: string, name: string][]>
}

export interface DatabaseCopy extends CopyPorts {
  /** They take precedence over the service's own variables and secrets. An undefined value removes its variable. */
  variables: Record<string, string | undefined>
}
