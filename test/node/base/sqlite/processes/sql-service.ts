/** Stands in for a service with one SQLite connection. It runs in its own process, because POSIX locks belong to a process. */
import { DatabaseSync } from 'node:sqlite'

export type SqlRequest = { open: string } | { exec: string } | { get: string } | 'close'
export type SqlResponse = { row?: Record<string, unknown> | undefined; error?: string }

let database: DatabaseSync

function perform(request: SqlRequest): SqlResponse {
  if (request === 'close') database.close()
  else if ('open' in request) database = new DatabaseSync(request.open, { timeout: 60_000 })
  else if ('exec' in request) database.exec(request.exec)
  else return { row: database.prepare(request.get).get() }
  return {}
}

process.on('message', (request: SqlRequest) => {
  try {
    process.send!(perform(request))
  } catch (error) {
    process.send!({ error: (error as Error).message })
  }
})
