/** How the processes of a rehearsal reach the private copy of a database (SPEC Q42). */

/** The directory in a sandbox that has the socket of the copy's server. The real path would be too long for a socket. */
export const COPY_DIRECTORY = '/upstart-database'
export const COPY_PORT = 5432
export const COPY_SOCKET = `${COPY_DIRECTORY}/.s.PGSQL.${COPY_PORT}`
/** These two exist only if the live database is reached with TLS. */
export const COPY_CERTIFICATE = `${COPY_DIRECTORY}/certificate.pem`
export const COPY_KEY = `${COPY_DIRECTORY}/key.pem`

export interface DatabaseCopy {
  /** They take precedence over the service's own variables and secrets. An undefined value removes its variable. */
  variables: Record<string, string | undefined>
}
