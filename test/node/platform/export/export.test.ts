/** SPEC Z12 to Z15: an exported service runs without its peer, and the peer later takes back the data that the service wrote. */
import assert from 'node:assert/strict'
import type { ChildProcess } from 'node:child_process'
import { once } from 'node:events'
import {
  existsSync,
  globSync,
  mkdirSync,
  readdirSync,
  renameSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync
} from 'node:fs'
import { setTimeout as delay } from 'node:timers/promises'
import { until } from '../../../harness/fleet.ts'
import { freePort } from '../../../harness/free-port.ts'
import { ShelfService } from '../../../harness/shelf-service.ts'
import { inProcess } from '../../cli/in-process.ts'
import { startUnit } from './systemd.ts'

describe('upstart leave --export, of a service', function () {
  this.timeout(240_000)
  let shelf: ShelfService
  let port: number
  let service: ChildProcess | undefined
  const written: string[] = []

  before(async () => {
    port = await freePort()
    shelf = await ShelfService.start({ listeners: [`Shelf@2=127.0.0.1:${port}`] })
  })
  after(async () => {
    service?.kill('SIGKILL')
    await shelf.close()
  })

  const headers = { authorization: 'Bearer shelf' }
  const url = () => `http://127.0.0.1:${port}/api/books`
  const write = async (title: string): Promise<void> => {
    const answer = await fetch(url(), { method: 'POST', headers, body: JSON.stringify({ title }) })
    assert.equal(answer.status, 200)
    written.push(title)
  }
  const titles = async (): Promise<string[]> => {
    const answer = await fetch(url(), { headers })
    return ((await answer.json()) as { title: string }[]).map(({ title }) => title)
  }
  const refused = async (line: string): Promise<string> => {
    const { code, error } = await inProcess(shelf.directory, line.split(' '), 'upstart')
    assert.notEqual(code, 0)
    return error
  }

  /** Makes a return fail halfway, by using the fact that the copier follows no symlinks in the data directory. */
  async function interruptedReturn(): Promise<void> {
    const places = globSync(shelf.at('p/objects/Shelf/*/files'))
    for (const place of places) {
      renameSync(place, `${place}.away`)
      symlinkSync('files.away', place)
    }
    assert.match(await refused('return --data p --from out'), /a directory is expected/)
    for (const place of places) {
      rmSync(place)
      renameSync(`${place}.away`, place)
    }
  }

  it('Z12: the running version continues on the same port with all acknowledged writes', async () => {
    await shelf.old('POST', 'from release 1')
    written.push('from release 1')
    await shelf.upstart('inject v2.upgrade')
    await shelf.upstart('wait 2 --for 60s --interval 50ms')
    assert.match(await refused('leave --export out --data p'), /signed command.*--sign/)
    let isOver = false
    const writer = (async () => {
      for (let number = 0; !isOver; number++) await write(`book ${number}`).catch(() => delay(10))
    })()
    // Block the second-to-last step, which writes the peer's export marker.
    mkdirSync(shelf.at('p/exported.json.partial'))
    const failure = await shelf.upstart('leave --export out --data p --sign me').then(String, String)
    isOver = true
    await writer
    assert.match(failure, /has left and keeps its data, but nothing was exported.*resumes the export from/s)
    const stampIn = (root: string) => {
      const { ino, ctimeMs } = statSync(shelf.at(`${root}/Shelf/node_modules/shelf/package.json`))
      return [ino, ctimeMs]
    }
    const copied = stampIn('out.partial')
    rmSync(shelf.at('p/exported.json.partial'), { recursive: true })
    writeFileSync(shelf.at('out.partial/Gone.service'), '')
    const said = await shelf.upstart('leave --export out --data p --sign me')
    assert.deepEqual(stampIn('out'), copied, 'the second run continues with the files of the first')
    assert.deepEqual(readdirSync(shelf.at('out')).sort(), ['Shelf', 'export.json', 'shelf-exported.service'])
    assert.match(
      said,
      new RegExp(
        `Shelf 2: run it with "systemctl enable --now \\S+/out/shelf-exported.service"; it listens on port ${port}`
      )
    )
    service = await startUnit(shelf.at('out/shelf-exported.service'))
    await until('the service answers', async () => (await titles().catch(() => undefined)) !== undefined)
    assert.deepEqual(await titles(), written)
    assert.ok(existsSync(shelf.at('out/Shelf/node_modules/shelf/package.json')), 'its packages, no link to them')
    assert.equal(statSync(shelf.at('out/Shelf')).mode & 0o077, 0, 'as closed as the data directory')
  })

  it('Z15: the peer returns with the data that the service has written since the export', async () => {
    await write('later')
    assert.match(await refused('return --data p'), /Shelf .*--from \S+out .*--discard-changes/)
    assert.match(await refused('return --data p --from out'), /process \d+ .*systemctl stop shelf-exported/)
    service!.kill('SIGTERM')
    await once(service!, 'exit')
    await interruptedReturn()
    for (const line of ['return --data p --discard-changes', 'leave --export again --data p'])
      assert.match(await refused(line), /upstart return --data \S*p --from \S+out/)
    await shelf.upstart('return --data p --from out')
    await assert.rejects(startUnit(shelf.at('out/shelf-exported.service')), /its condition does not hold/)
    await shelf.restart()
    await until('the object serves', async () => (await titles().catch(() => undefined)) !== undefined, 60_000)
    assert.deepEqual(await titles(), written)
    assert.deepEqual((await shelf.old('GET')).body, written)
  })

  it('Z15: an outdated export does not overwrite the data that the peer has stored since it returned', async () => {
    await write('in the fleet again')
    await shelf.upstart('leave --export newer --data p --sign me')
    assert.match(await refused('return --data p --from out'), /out was exported at .*--discard-changes/)
    await shelf.upstart('return --data p --from newer')
    await shelf.restart()
    await until('the object serves', async () => (await titles().catch(() => undefined)) !== undefined, 60_000)
    assert.deepEqual(await titles(), written)
  })
})
