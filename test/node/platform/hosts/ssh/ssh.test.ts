/** A stand-in for `ssh` runs the remote command in a local shell. `scripts/hosts` uses the real one. */
import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { existsSync } from 'node:fs'
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { Readable } from 'node:stream'
import { buffer, text } from 'node:stream/consumers'
import { RemoteHost } from '../../../../../node/platform/hosts/remote-host.ts'
import { MarkedOutput } from '../../../../../node/platform/hosts/ssh/marked-output.ts'
import { Ssh } from '../../../../../node/platform/hosts/ssh/ssh.ts'
import { quoteWords } from '../../../../../src/shell-words.ts'

/** The destination selects how the login behaves. */
const SSH = `while [ "$1" != -- ]; do shift; done
case $2 in
  down) exit 255 ;;
  cut) { read -r first; read -r second; printf '%s\\n' "$first" "$second"; head -c 3; } | sh -c "$3" ;;
  noisy) printf Welcome; echo 'You have mail' >&2; sh -c "$3"; code=$?; printf Goodbye; exit $code ;;
  forced) echo 'This account may only pull' ;;
  shell-*) "\${2#shell-}" -c "$3" ;;
  *) sh -c "$3" ;;
esac`
const PROGRAMS = { ssh: SSH, sudo: 'shift; exec "$@"' }

describe('scripts over ssh', () => {
  const path = process.env['PATH']
  let directory: string
  before(async () => {
    directory = await mkdtemp(join(tmpdir(), 'upstart-ssh-'))
    for (const [name, script] of Object.entries(PROGRAMS))
      await writeFile(join(directory, name), `#!/bin/sh\n${script}\n`, { mode: 0o755 })
    process.env['PATH'] = `${directory}:${path}`
  })
  after(async () => {
    process.env['PATH'] = path
    await rm(directory, { recursive: true })
  })

  for (const shell of ['sh', 'bash', 'zsh', 'fish', 'tcsh'])
    it(`C64: words and input arrive unchanged if the login shell is ${shell}`, async function () {
      if (spawnSync(shell, ['-c', 'exit']).error !== undefined) return this.skip() // lacks: zsh, fish or tcsh
      const words = ["it's", '$HOME', 'a b', '', '"\\`', '*', 'x\ny', '\\\\', '!!']
      const output = await new Ssh(`shell-${shell}`).run('printing', `printf '%s|' ${quoteWords(words)}; cat`, 'a\nb')
      assert.equal(output, `${words.join('|')}|a\nb`)
    })

  it('C64: what the login prints is part of neither the data nor the error', async () => {
    const file = join(directory, 'data')
    await writeFile(file, randomBytes(300_000))
    const { output, ended } = new Ssh('noisy').stream('reading', `cat ${file}`)
    const [bytes] = await Promise.all([buffer(output), ended])
    assert.ok(bytes.equals(await readFile(file)))
    await assert.rejects(new Ssh('noisy').run('failing', 'echo cause >&2; false'), {
      problem: 'noisy: failing failed: cause'
    })
  })

  it('C64: a marker is found wherever the stream is split', async () => {
    const stream = 'before@m@a@m @@@m@after'
    for (let at = 0; at <= stream.length; at++) {
      const chunks = [stream.slice(0, at), stream.slice(at)].map((part) => Buffer.from(part))
      assert.equal(await text(Readable.from(chunks).pipe(new MarkedOutput('@m@'))), 'a@m @@')
    }
  })

  it('Y40: a dialogue holds no byte back that looks like the start of a marker', async () => {
    const { stream, ended } = new Ssh('noisy').connect('echoing', 'cat')
    stream.write('a@')
    assert.equal(String((await once(stream, 'data'))[0]), 'a@')
    stream.destroy()
    await ended
  })

  it('C64: a login that succeeds without running the script is a failure', async () => {
    await assert.rejects(new Ssh('forced').run('nothing', 'true'), { name: 'HostFailed' })
  })

  it('C64: a failure of ssh and a failure of the script have different names', async () => {
    await assert.rejects(new Ssh('down').run('nothing', 'true'), { name: 'Unreachable' })
    await assert.rejects(new Ssh('up').run('nothing', 'false\ntrue', Buffer.alloc(1_000_000)), { name: 'HostFailed' })
  })

  it('C64: a connection that breaks leaves the old file', async () => {
    const file = join(directory, 'peer ticket')
    await new RemoteHost('up').writeFile(file, 'the old ticket')
    await assert.rejects(new RemoteHost('cut').writeFile(file, 'the new ticket'), { name: 'HostFailed' })
    assert.deepEqual([existsSync(file), await readFile(file, 'utf8')], [true, 'the old ticket'])
  })

  it('C64: a destination is never an option, and its host is found in each form', () => {
    for (const wrong of ['-V', '', 'a b']) assert.throws(() => new Ssh(wrong), { name: 'Usage' })
    const forms = [
      'shop-1',
      'root@shop-1',
      'ssh://root@shop-1:2222',
      'ssh://shop-1',
      'root@2001:db8::1',
      'ssh://[2001:db8::1]:22'
    ]
    assert.deepEqual(
      forms.map((one) => new Ssh(one).alias),
      [...Array(4).fill('shop-1'), '2001:db8::1', '2001:db8::1']
    )
  })
})
