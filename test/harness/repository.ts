/** An application's directory for tests, usually with a git repository. */
import { execFileSync } from 'node:child_process'
import { existsSync, mkdirSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'

const IDENTITY = ['-c', 'user.name=Test', '-c', 'user.email=test@example.org', '-c', 'commit.gpgsign=false']
/** Otherwise every commit starts a second process, which may outlive the test. */
const NO_MAINTENANCE = ['-c', 'maintenance.auto=false']

export class Repository {
  readonly directory: string

  constructor(directory: string) {
    this.directory = directory
    mkdirSync(directory, { recursive: true })
  }

  path(name: string): string {
    return join(this.directory, name)
  }

  write(files: Readonly<Record<string, string | Uint8Array>>): this {
    for (const [name, contents] of Object.entries(files)) {
      mkdirSync(dirname(this.path(name)), { recursive: true })
      writeFileSync(this.path(name), contents)
    }
    return this
  }

  git(...args: string[]): string {
    return execFileSync('git', [...IDENTITY, ...NO_MAINTENANCE, ...args], {
      cwd: this.directory,
      encoding: 'utf8',
      stdio: 'pipe'
    }).trim()
  }

  /** Commits all files, in a new repository if necessary. @returns the hash of the commit */
  commit(subject: string, files: Readonly<Record<string, string | Uint8Array>> = {}): string {
    this.write(files)
    if (!existsSync(this.path('.git'))) this.git('init', '--quiet', '--initial-branch=main')
    this.git('add', '--all')
    this.git('commit', '--quiet', '--allow-empty', '--message', subject)
    return this.git('rev-parse', 'HEAD')
  }
}
