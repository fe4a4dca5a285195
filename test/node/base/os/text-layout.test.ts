/** Terminals get colours and live displays, and pipes get plain text. */
import assert from 'node:assert/strict'
import { execFileSync, spawnSync } from 'node:child_process'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { stripVTControlCharacters } from 'node:util'
import { bar, coloured, heightCut } from '../../../../node/base/os/text-layout.ts'
import { run } from '../../../../node/cli/command-line.ts'
import { printable } from '../../../../node/cli/command-output.ts'
import { frameOf } from '../../../../node/cli/monitoring/status.ts'
import { Refusal } from '../../../../src/errors.ts'
import { sayBytes } from '../../../../src/format.ts'
import { FakeFleet } from '../../cli/fake-fleet.ts'

const silent = { out: () => undefined, error: () => undefined }

describe('upstart on a terminal', () => {
  it('colours only reinforce the words, and are used only if the terminal supports them', () => {
    const text = 'OBJECT  VERSION  RUN\nfailed: …a at KV 2: no\n3 peers'
    const painted = coloured(text)
    assert.equal(stripVTControlCharacters(painted), text)
    assert.deepEqual(
      painted.split('\n').map((line) => line.includes('\u001b')),
      [true, true, false]
    )
    assert.equal(printable({ ...silent, colours: () => false }, text), text)
    assert.equal(printable(silent, text), text)
    // Text from other peers is sanitized first.
    assert(!printable({ ...silent, colours: () => true }, 'x \u001b[2J').includes('\u001b'))
  })

  it('sizes and percentages are abbreviated', () => {
    assert.deepEqual([812, 3482, 12 * 2 ** 20].map(sayBytes), ['812 B', '3.4 KiB', '12 MiB'])
    assert.equal(bar(0.5), '█'.repeat(12) + '░'.repeat(12))
    assert.equal(bar(7), '█'.repeat(24))
  })

  it('a live display fits the screen, and shows when the peer has stopped responding', () => {
    const { status } = new FakeFleet()
    const terminal = { ...silent, columns: () => 60, rows: () => 12 }
    const lines = frameOf(status, status, terminal).split('\n')
    assert(lines.length <= 11 && lines.every((line) => line.length <= 60), lines.join('\n'))
    assert.match(lines.at(-3)!, /^… and \d+ more lines/)
    assert.equal(lines.at(-1), '12:00:00Z; press Ctrl-C to exit')
    const failed = frameOf(status, new Refusal('Unreachable', 'peer x'), { ...silent, rows: () => 99 })
    assert.match(failed, /\nfailed: status of 12:00:00Z; the peer has not responded since: peer x$/)
    assert.equal(heightCut('a\nb', 2), 'a\nb')
  })
})

describe('upstart completion', function () {
  this.timeout(30_000)
  let directory: string
  before(async () => {
    directory = mkdtempSync(join(tmpdir(), 'upstart-completion-'))
    for (const shell of ['bash', 'zsh', 'fish']) {
      let out = ''
      const terminal = {
        ...silent,
        out: (text: string) => {
          out += text
        }
      }
      const connect = async () => assert.fail('it asks nobody')
      assert.equal(await run(['completion', shell], { connect, release: '0', terminal }), 0)
      writeFileSync(join(directory, shell), out)
    }
  })
  after(() => rmSync(directory, { recursive: true }))

  const WANTED: Readonly<Record<string, string>> = {
    'upstart pau': 'pause',
    'upstart --json --ticket pause stat': 'status',
    'upstart root ro': 'rotate',
    'upstart root new --ope': '--open --operator',
    'upstart pause --la': '--label',
    'upstart help ex': 'explain exclude',
    'upstart status --root ': ''
  }

  it('in bash', () => {
    const tries = Object.keys(WANTED).map(
      (line) =>
        `COMP_WORDS=(${line}${line.endsWith(' ') ? " ''" : ''}); COMP_CWORD=$((\${#COMP_WORDS[@]} - 1)); _upstart; echo "\${COMPREPLY[*]}"`
    )
    const out = execFileSync('bash', ['-c', `source ${join(directory, 'bash')}\n${tries.join('\n')}`], {
      encoding: 'utf8'
    })
    assert.deepEqual(out.trimEnd().split('\n').concat('').slice(0, tries.length), Object.values(WANTED))
  })

  it('in fish', function () {
    if (spawnSync('fish', ['--version']).status !== 0) this.skip() // lacks: fish
    const complete = (line: string) =>
      execFileSync('fish', ['-c', `source ${join(directory, 'fish')}; complete -C '${line}'`], { encoding: 'utf8' })
    for (const [line, wanted] of Object.entries({ 'upstart pau': 'pause', 'upstart pause --la': '--label' }))
      assert.equal(complete(line).split('\t')[0], wanted)
  })

  it('zsh can parse the script', function () {
    if (spawnSync('zsh', ['--version']).status !== 0) this.skip() // lacks: zsh
    execFileSync('zsh', [
      '-f',
      '-c',
      `autoload -U compinit; compinit -u -D; source ${join(directory, 'zsh')}; whence _upstart`
    ])
  })
})
