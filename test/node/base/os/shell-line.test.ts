/** Any shell line starts its server, and the stop signal reaches that server (SPEC Y3). */
import assert from 'node:assert/strict'
import { chmodSync, mkdtempSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { toCommandWords, withPipeFailures } from '../../../../node/base/os/shell-line.ts'
import { Command } from '../../../../node/library/program/command.ts'
import { checkEarly } from '../../../../node/library/program/early-check.ts'
import { removeDirectory } from '../../../harness/removal.ts'
import { Repository } from '../../../harness/repository.ts'

const SERVER = `#!/bin/sh
trap 'echo stopped; exit' TERM
echo "ready $$ $NAME"
for i in $(seq 600); do sleep 0.1; done
`

describe('the command words of a shell line', () => {
  let app: Repository
  before(() => {
    app = new Repository(mkdtempSync(join(tmpdir(), 'upstart-line-')))
    app.write({ 'bin/server': SERVER, 'settings.sh': 'export NAME=file\nstart() { server; }\n' })
    chmodSync(app.path('bin/server'), 0o755)
  })
  after(() => removeDirectory(app.directory))

  async function startAndStop(line: string) {
    const words = toCommandWords(line)
    const env = { PATH: `${app.path('bin')}:/usr/bin:/bin`, SPACED: 'a b' }
    const application = { data: [], scratch: [], strict: false, variables: env }
    checkEarly({ command: words, files: [], application }, app.directory)
    const lines: string[] = []
    const ready = Promise.withResolvers<string>()
    const said = (text: string): void => {
      lines.push(text)
      if (text.startsWith('ready')) ready.resolve(text)
    }
    const command = await Command.start({ words, cwd: app.directory, env, said })
    const [word, pid, ...name] = (await Promise.race([ready.promise, command.ended.then(() => 'exited')])).split(' ')
    assert.equal(word, 'ready', lines.join('\n'))
    const { killed } = await command.stop('SIGTERM', 30_000)
    assert.deepEqual([killed, lines.includes('stopped')], [[], true], lines.join('\n'))
    return { isMain: Number(pid) === command.pid, name: name.join(' ').trim() }
  }

  for (const [line, name = ''] of [
    ['bin/server'],
    ['exec bin/server'],
    ['cd bin && exec ./server'],
    ['cd bin&&./server;'],
    ['cd bin; "$PWD/server" 2>&1 # the comment && more'],
    ['NAME=$SPACED server', 'a b'],
    ['NAME=x exec server', 'x'],
    ['A=1 NAME="$A && 2" server', '1 && 2'],
    ['export NAME=$(echo x); server "a|b"', 'x'],
    ['exec 2>&1; umask 027; server'],
    ['test -e absent || server'],
    ['set -e\ncd bin\nif true; then export NAME=x; fi\n./server \\\n  --flag\n', 'x'],
    ['sleep 60 & server']
  ])
    it(`Y3 the server of ${JSON.stringify(line)} replaces the shell`, async () => {
      assert.deepEqual(await startAndStop(line!), { isMain: true, name })
    })

  for (const [line, name = ''] of [
    ['server | cat'],
    ['server; echo over'],
    ['server || exit 1'],
    ['server & wait'],
    ['(cd bin && ./server)'],
    ['{ cd bin && ./server; }'],
    ['if true; then cd bin && ./server; fi'],
    ['while true; do server; done'],
    ['run() { server; }; cd bin && run'],
    ['. ./settings.sh && start', 'file'],
    ['if true; then . ./settings.sh; fi; start', 'file'],
    ['command server'],
    ['eval server'],
    ['RUN=eval; $RUN server'],
    ['server <<END\ninput\nEND']
  ])
    it(`Y3 the stop signal reaches the server of ${JSON.stringify(line)}`, async () => {
      assert.equal((await startAndStop(line!)).name, name)
    })

  it('Y39: a failure at the start of the last pipeline becomes the failure of the line', async () => {
    for (const [line, code] of [
      ['true | cat', 0],
      ['cd bin && A=1 ls absent 2>&1 | cat # a comment', 1],
      ['set -e\nexec false|\n cat\n', 1],
      ['true | grep absent | cat', 0],
      ['yes | head -1', 0],
      ['false | cat; true', 0],
      ['for one in 1; do true; done | cat', 0],
      ['! true | false', 0]
    ] as const) {
      const init = { cwd: app.directory, env: { PATH: '/usr/bin:/bin' }, timeoutMs: 30_000, said: () => undefined }
      assert.equal((await Command.run({ ...init, words: withPipeFailures(toCommandWords(line)) })).code, code, line)
    }
  })

  it('a line that ends with a built-in command, or has a trap, runs as it is written', async () => {
    for (const [line, code, output] of [
      ['cd bin', 0, ''],
      ['true && exit 3', 3, ''],
      ['! grep -q absent settings.sh', 0, ''],
      ['trap "echo cleaned" EXIT && ls bin', 0, 'server cleaned']
    ] as const) {
      const lines: string[] = []
      const init = { cwd: app.directory, env: { PATH: '/usr/bin:/bin' }, timeoutMs: 30_000 }
      const exit = await Command.run({ ...init, words: toCommandWords(line), said: (text) => lines.push(text) })
      assert.deepEqual([exit.code, lines.join(' ')], [code, output], line)
    }
  })
})
