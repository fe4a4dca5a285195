import assert from 'node:assert/strict'
import { parseServiceFile } from '../../../../../node/authoring/application/service-file.ts'
import { checkDatabaseDeclared, checkDatabaseHost } from '../../../../../node/cli/deploy/release/deploy-database.ts'
import type { PeerStatus, Status } from '../../../../../node/peer/status/report/status.ts'

const PLAIN = 'name: Shop\ncommand: ./serve\nhosts: each\nmigrateOnce: ./migrate\nvariables: { URL: x }\n'
const DECLINED = `${PLAIN}database: none\n`
const DECLARED = `${PLAIN}database: { postgres: URL }\n`

/** The first host runs the command, unless another one is wanted. */
function check(text: string, lack: Partial<PeerStatus>, wanted?: string): void {
  const hostOf = (name: string) => ({ peer: `id-${name}`, name, startId: 'start', objects: {}, labels: {} })
  const peers = [{ ...hostOf('web-1'), ...lack }, hostOf('web-2')] as unknown as PeerStatus[]
  const status = { log: [], peers } as unknown as Status
  checkDatabaseHost(parseServiceFile('upstart-service.yaml', Buffer.from(text)), status, 'Shop', peers, wanted)
}

describe('a new release with "migrateOnce"', () => {
  const parse = (text: string) => parseServiceFile('upstart-service.yaml', Buffer.from(text))

  it('L54: is refused without "database", with both choices', () => {
    assert.throws(() => checkDatabaseDeclared(parse(PLAIN)), {
      name: 'Malformed',
      message: /^upstart-service\.yaml:4:.*database: \{ postgres: DATABASE_URL \}.*"database: none"/s
    })
    assert.throws(() => checkDatabaseDeclared(parse(`${PLAIN}rehearse: none\n`)), { name: 'Malformed' })
  })

  it('L54: is accepted with either choice', () => {
    for (const text of [DECLARED, DECLINED]) assert.doesNotThrow(() => checkDatabaseDeclared(parse(text)))
  })

  it('L54: has the same settings with "database: none" as before, so that peers of all releases run it', () => {
    assert.equal(JSON.stringify(parse(DECLINED).settings), JSON.stringify(parse(PLAIN).settings))
  })
})

describe('the check of the host that rehearses a database', () => {
  it('L54: refuses a host without the programs or without a sandbox, and names another one', () => {
    assert.throws(
      () => check(DECLARED, { lacksPostgres: true }),
      /web-1 lacks the server programs.*--migrate-on web-2/s
    )
    assert.throws(() => check(DECLARED, { isUnconfined: true }), /web-1 lacks a sandbox/)
  })

  it('L54: concerns only the host of the run, and only a service with "database"', () => {
    assert.doesNotThrow(() => check(DECLARED, { lacksPostgres: true }, 'id-web-2'))
    assert.doesNotThrow(() => check(DECLINED, { lacksPostgres: true }))
  })
})
