/** SPEC Z5, Z17, Z18: a running application is imported into a practice fleet, with the commands that `deploy` prints. */
import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, mkdirSync, readdirSync, readFileSync, readlinkSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { askPeer } from '../../../../node/platform/adoption/peer-requests.ts'
import { shell } from '../../../docs/pages.ts'
import { Reader } from '../../../docs/reader.ts'
import { fetchText } from '../../../harness/application-peer.ts'
import { until } from '../../../harness/fleet.ts'
import { freePort } from '../../../harness/free-port.ts'
import { Repository } from '../../../harness/repository.ts'

const CODE = {
  'upstart-service.yaml': 'name: Desk\ncommand: node server.js\ndata: [storage]\nhosts: one\n',
  'lib/a.js': 'a',
  'lib/deep/b.js': 'b',
  'server.js': `const fs = require('node:fs')
const server = require('node:http').createServer(({ method, url }, response) => {
  if (method === 'POST') fs.writeFileSync('storage/uploads' + url, '')
  response.end(fs.readdirSync('storage/uploads').join())
})
setTimeout(() => server.listen(process.env.PORT, '127.0.0.1'), fs.existsSync('storage/slow') ? 6000 : 0)`
}
const START = 'sh ../start.sh > ../old.log 2>&1 &'
const STOP = 'kill $(cat ../old.pid); rm ../old.pid'
/** Lists the files of `lib` wherever the peer has them, each with its inode and the time of its last change. */
const LIST_CODE = `find .upstart/desk-1/objects -path "*/lib/*" -type f -printf "%f %i %C@\\n" | sort`

describe('the import of a running application (real peers)', function () {
  this.timeout(900_000)
  let reader: Reader
  let app: Repository
  let port: number
  let printed: string[]
  const at = (path: string): string => join(reader.directory, path)

  async function run(command: string, expected = 0, environment = {}): Promise<string> {
    const { code, text } = await shell(command, app.directory, { ...reader.environment, ...environment })
    assert.equal(code, expected, `${command}: ${text}`)
    return text
  }
  /** Fills in the blanks of the first printed command. Shell commands stand in for the systemd unit. */
  const adopt = (flags: string, { stop = STOP, disable = 'true' } = {}): string =>
    `${printed[0]!.replace('DIR', '../old').replace('--unit UNIT', () => `--stop '${stop}' --start '${START}' --disable '${disable}' --enable true`)} ${flags}`
  const uploads = (): string => `--from ${at('disk/uploads')}=storage/uploads`
  const readPid = (): string => readFileSync(at('old.pid'), 'utf8')

  before(async () => {
    reader = await Reader.begin('docs/tasks/application-import.md', { awaited: /^$/, ports: [] })
    Object.assign(reader.environment, { UPSTART_SETTLE: '100ms', XDG_CACHE_HOME: at('cache') })
    port = await freePort()
    app = new Repository(at('desk'))
    reader.workingDirectory = app.directory
    app.commit('First', CODE)
    new Repository(at('old')).write({ ...CODE, 'storage/notes': '', '../disk/uploads/cat': '' })
    symlinkSync(at('disk/uploads'), at('old/storage/uploads'))
    writeFileSync(at('start.sh'), `cd ../old; echo $$ > ../old.pid; PORT=${port} exec node server.js`)
    await run('upstart fleet new desk --local 2 --set adopt=Desk')
    await run(`upstart host set desk-1 proxy=Desk=127.0.0.1:${port}`)
    await run(START)
    await until('the old installation serves', () => fetchText(port, '/').then(Boolean, () => false), 60_000)
    printed = (await run('upstart deploy', 5)).match(/upstart adopt --data \S+ Desk --[^;\n]+/g)!
  })
  after(async () => {
    await shell('test -f old.pid && kill $(cat old.pid)', reader.directory, reader.environment)
    await reader.close()
  })

  it('Z18: uploads behind a symlink stop nothing, in a dry run or otherwise', async () => {
    const pid = readPid()
    for (const flags of ['--dry-run', '']) assert.ok((await run(adopt(flags), 2)).includes(`add ${uploads()};`))
    assert.match(await run(adopt('--keep-symlink storage/uploads --dry-run')), /storage\/uploads stays a symlink/)
    assert.equal(readPid(), pid)
  })

  it("the printed command finds a host's peer in its configuration file", async () => {
    writeFileSync(at('peer.yaml'), `data: ${at('desk/.upstart/desk-1')}\n`)
    const environment = { UPSTART_PEER_CONFIG: at('peer.yaml'), UPSTART_CONTEXT: 'none' }
    // Only a practice fleet's advice names the data directory.
    const onHost = adopt(`${uploads()} --dry-run`).replace(/--data \S+ /, '')
    assert.match(await run(onHost, 0, environment), /unpack the files of Desk/)
  })

  it('Z17: --at-most counts the start of the trial', async () => {
    const pid = readPid()
    writeFileSync(at('old/storage/slow'), '')
    assert.match(await run(adopt(`${uploads()} --trial network --at-most 5s`), 2), /for the start.*exceeds --at-most/)
    await run('rm ../old/storage/slow')
    assert.equal(readPid(), pid)
  })

  it('Z17: the preparation reuses the files of the last trial', async () => {
    const tried = await run(LIST_CODE.replace('objects', 'adoptions'))
    assert.match(tried, /^a\.js .*\nb\.js /)
    await run(adopt(`${uploads()} --trial none`, { disable: `${LIST_CODE} > ../prepared.txt; false` }), 2)
    assert.equal(readFileSync(at('prepared.txt'), 'utf8').trim(), tried.trim())
  })

  it('Z5: a service that could not be disabled is not stopped', async () => {
    const pid = readPid()
    assert.match(await run(adopt(`${uploads()} --trial none`, { disable: 'false' }), 2), /could not be disabled/)
    assert.equal(readPid(), pid)
  })

  it('Z17: the peer waits for the data again if the command is killed during the preparation', async () => {
    const pid = readPid()
    const data = at('desk/.upstart/desk-1')
    const options = { cwd: app.directory, env: reader.environment, stdio: 'ignore' } as const
    const command = spawn('sh', ['-c', `exec ${adopt(`${uploads()} --trial none`)}`], options)
    mkdirSync(join(data, 'objects/Desk'), { recursive: true })
    const hasAttempt = (): boolean => readdirSync(join(data, 'objects/Desk')).length > 0
    await until('the preparation has begun', hasAttempt, 120_000)
    command.kill('SIGKILL')
    await once(command, 'exit')
    await until('the peer has given up', () => !hasAttempt(), 120_000)
    await until('it waits again', async () => (await askPeer(data, 'Desk', { order: 'look' })).ready, 60_000)
    assert.equal(readPid(), pid)
  })

  it('Z17, Z18: nothing is unpacked after the stop, and the uploads are imported and returned', async () => {
    await run(adopt(uploads(), { stop: `${LIST_CODE} > ../unpacked.txt; ${STOP}` }))
    const unpacked = readFileSync(at('unpacked.txt'), 'utf8')
    assert.match(unpacked, /^a\.js .*\nb\.js .*\n$/)
    assert.equal((await run(LIST_CODE)).trim(), unpacked.trim())
    assert.equal(await fetchText(port, '/dog', 'POST'), 'cat,dog')
    assert.equal(existsSync(at('disk/uploads/dog')), false)

    await run('upstart adopt Desk --undo')
    assert.equal(await fetchText(port, '/'), 'cat,dog')
    assert.equal(readlinkSync(at('old/storage/uploads')), at('disk/uploads'))
  })

  it('the printed command for a stopped service works', async () => {
    await run(STOP)
    await until('the port is free', () => fetchText(port, '/').then(() => false, Boolean), 60_000)
    symlinkSync(at('peer.yaml'), at('old/storage/settings'))
    await run(`${printed[1]!.replace('DIR', '../old')} ${uploads()} --keep-symlink storage/settings --trial none`)
    assert.equal(await fetchText(port, '/'), 'cat,dog')
  })

  it('Z18: a file that has replaced a kept symlink is returned', async () => {
    await run('cd .upstart/desk-1/objects/Desk/*/files/object/storage && echo written > new && mv new settings')
    await run('upstart adopt Desk --undo')
    assert.equal(readFileSync(at('old/storage/settings'), 'utf8'), 'written\n')
    assert.match(readFileSync(at('peer.yaml'), 'utf8'), /^data: /)
  })
})
