/** SPEC Q20, Q34: a whole rehearsal of a program with SQLite, whose responses contain times, random ids and a shuffled list. */
import assert from 'node:assert/strict'
import { mkdir, mkdtemp, rm, truncate, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import type { Rehearsal } from '../../../../node/authoring/rehearse/result.ts'
import { LARGE_DATABASE_BYTES } from '../../../../node/base/sqlite/file-format.ts'
import { trySandbox } from '../../../../node/peer/processes/sandbox.ts'
import { writeSources } from '../../authoring/pack/sets.ts'
import { inProcess } from '../../cli/in-process.ts'
import { packVersions } from '../../library/forms/packed-versions.ts'

const server = (field: string) => `import json, os, random, sqlite3, time, uuid
from http.server import BaseHTTPRequestHandler, HTTPServer
db = sqlite3.connect("app.db", isolation_level=None)
class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        bills = [{"ref": ref, "${field}": sum, "token": token} for ref, sum, token in db.execute("SELECT ref, ${field}, token FROM bills")]
        random.shuffle(bills)
        self.answer(200, bills)
    def do_POST(self):
        sent = json.loads(self.rfile.read(int(self.headers["content-length"])))
        try: db.execute("INSERT INTO bills (ref, ${field}, token) VALUES (?, ?, ?)", [sent["ref"], sent["${field}"], uuid.uuid4().hex])
        except sqlite3.IntegrityError: return self.answer(409, [])
        self.answer(201, [])
    def answer(self, status, bills):
        body = json.dumps({"bills": bills, "at": int(time.time())}).encode()
        self.send_response(status); self.send_header("content-length", str(len(body))); self.end_headers(); self.wfile.write(body)
    def log_message(self, *_): pass
HTTPServer(("127.0.0.1", int(os.environ["PORT"])), Handler).serve_forever()`

const migration = (sql: string) => `import os, shutil, sqlite3
sqlite3.connect(shutil.copy(os.environ["UPSTART_OLD_STATE"] + "/app.db", os.environ["UPSTART_NEW_STATE"])).executescript("${sql}")`

const adapter = (
  outer: string,
  inner: string,
  inward: string,
  outward: string
) => `import { HttpSimulation } from 'upstart-peer/http'
export default class extends HttpSimulation {
  async fetch(request) {
    const sent = request.method === 'POST' ? await request.json() : undefined
    const body = sent && JSON.stringify({ ref: sent.ref, ${inner}: sent.${outer} ${inward} })
    const response = await this.next(new Request(request.url, { method: request.method, body }))
    const { bills, at } = await response.json()
    return Response.json({ at, bills: bills.map(({ ${inner}, ...rest }) => ({ ...rest, ${outer}: ${inner} ${outward} })) }, { status: response.status })
  }
}`

const definition = (version: number, fields = '') => `import { defineUpgrade } from 'upstart-peer'
export default defineUpgrade({ version: ${version}, description: 'bills', classes: { Bills: {
  object: { command: ['python3', 'server.py'], directory: './service', listen: 'port', http: true }, ${fields} } } })`

const TO_CENTS = 'ALTER TABLE bills RENAME euros TO cents; UPDATE bills SET cents = round(cents * 100);'

describe('the rehearsal of a program', function () {
  this.timeout(300_000)
  let directory: string
  let first: string
  before(async () => {
    directory = await mkdtemp(join(tmpdir(), 'upstart-bills-'))
    await mkdir(join(directory, 'v1/service'), { recursive: true })
    const sources = { 'upgrade.ts': definition(1), 'service/server.py': server('euros') }
    first = (await packVersions(directory, [await writeSources(join(directory, 'v1'), sources)]))[0]!.file
    await mkdir(join(directory, 'state/files/object'), { recursive: true })
    using database = new DatabaseSync(join(directory, 'state/files/object/app.db'))
    database.exec(
      "CREATE TABLE bills (ref PRIMARY KEY, euros, token, fax); INSERT INTO bills VALUES ('a', 19.99, 'p', 1), ('b', 5, 'q', 2)"
    )
    // SQLite ignores whatever follows its last page, and the file now counts as large.
    await truncate(join(directory, 'state/files/object/app.db'), LARGE_DATABASE_BYTES)
    const posts = ['c', 'a'].map((ref) => ({ method: 'POST', body: JSON.stringify({ ref, euros: 2.5 }) }))
    const common = { class: 'Bills', version: 1, target: '/bills', headers: [['host', 'localhost']], status: 200 }
    const lines = [...posts, { method: 'GET' }].map(
      (one, id) => `${JSON.stringify({ id: String(id), ...common, ...one })}\n`
    )
    await writeFile(join(directory, 'requests'), lines.join(''))
  })
  after(() => rm(directory, { recursive: true }))

  async function rehearse(sql: string, inward: string, declared = ''): Promise<{ code: number; result: Rehearsal }> {
    const fields = `transform: { command: ['python3', './up.py'] }, undo: { command: ['python3', './down.py'] }, past: './past.ts', future: './future.ts', ${declared}`
    await mkdir(join(directory, 'v2/service'), { recursive: true })
    const source = await writeSources(join(directory, 'v2'), {
      'upgrade.ts': definition(2, fields),
      'service/server.py': server('cents'),
      'up.py': migration(sql),
      'down.py': migration('ALTER TABLE bills RENAME cents TO euros; UPDATE bills SET euros = euros / 100.0'),
      'past.ts': adapter('euros', 'cents', inward, '/ 100'),
      'future.ts': adapter('cents', 'euros', '/ 100', '* 100')
    })
    await packVersions(directory, [source], [first])
    const line = 'rehearse v2.upgrade --parent v1.upgrade --state state --requests requests --work . --json'
    const consent = (await trySandbox()).bwrap === null ? ['--sandbox', 'none'] : []
    const { code, out } = await inProcess(directory, [...line.split(' '), ...consent], 'upstart')
    assert.ok(JSON.parse(out).objects, out)
    return { code, result: JSON.parse(out).objects[0] }
  }

  const halting = ({ findings }: Rehearsal) =>
    findings.filter(({ halts }) => halts).map(({ kind, subject, fields }) => [kind, subject, ...fields].join(' '))

  it('passes a correct upgrade with a declared loss, and counts the write that tested nothing', async () => {
    const { code, result } = await rehearse(`${TO_CENTS} ALTER TABLE bills DROP fax`, '* 100', "loses: ['bills fax']")
    assert.equal(code, 0, JSON.stringify(result))
    assert.match(result.notes[0]!, /^files\/object\/app\.db .* rollback journal/)
    assert.partialDeepStrictEqual(result.evidence, {
      compared: { reads: 1, writes: 2, refusedWrites: 1, rows: 2, rollback: true },
      collections: [{ name: 'bills', before: 2, after: 2 }]
    })
    assert.partialDeepStrictEqual(result.rollback!.findings, [{ kind: 'changed', fields: ['fax'], halts: false }])
  })

  it('finds an adapter that converts writes incorrectly', async () => {
    const { code, result } = await rehearse(TO_CENTS, '* 10')
    assert.equal(code, 1)
    assert.deepEqual(halting(result), ['response GET /bills bills[].euros'])
  })

  it('finds a lost row, although a replayed write would put it back', async () => {
    const { code, result } = await rehearse(`${TO_CENTS} DELETE FROM bills WHERE ref = 'a'`, '* 100')
    assert.equal(code, 1)
    assert.equal(halting(result)[0], 'lost bills')
    assert.ok(result.findings.some(({ kind, halts }) => kind === 'succeeds' && !halts))
  })
})
