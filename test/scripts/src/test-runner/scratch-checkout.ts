/** Gives each test a small git repository in which it runs the real test runner. */
import { execFileSync, spawnSync } from 'node:child_process'
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join, resolve } from 'node:path'

const RUNNER = resolve('scripts/src/test-runner/main.ts')

export interface Run {
  status: number | null
  output: string
  last: string | undefined
  /** The files that ran, relative to `test/` and sorted. */
  files: string[]
}

export class ScratchCheckout {
  directory = ''

  constructor() {
    beforeEach(() => {
      this.directory = mkdtempSync(join(tmpdir(), 'upstart-suites-'))
      execFileSync('git', ['init', '--quiet', this.directory])
      this.write('.gitignore', '.tmp/\n')
      mkdirSync(join(this.directory, '.tmp'))
    })
    afterEach(() => rmSync(this.directory, { recursive: true, force: true }))
  }

  write(path: string, text: string): void {
    mkdirSync(dirname(join(this.directory, path)), { recursive: true })
    writeFileSync(join(this.directory, path), text)
  }

  /** Writes a file with one test, whose body can use `fs`. */
  writeTest(name: string, body = ''): void {
    const test = `describe('suite', () => it('runs', async function () {\n${body}\n}))`
    this.write(join('test', name), `import fs from 'node:fs'\n${test}`)
  }

  run(args: string[], env: NodeJS.ProcessEnv = {}): Run {
    const options = { cwd: this.directory, env: { ...process.env, ...env }, encoding: 'utf8' } as const
    const { status, stdout, stderr } = spawnSync(process.execPath, [RUNNER, this.directory, ...args], options)
    const files = [...stdout.matchAll(/^(?:ok|FAIL) .* s {2}test\/(\S+):/gm)].map(([, file]) => file!).sort()
    return { status, output: stdout + stderr, last: stdout.trimEnd().split('\n').at(-1), files }
  }
}
