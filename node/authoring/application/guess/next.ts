/** Knows what Next.js builds, and how its two servers differ. */
import { type Findings, guessed, noteIf } from './findings.ts'
import type { NodePackage } from './node-package.ts'

const STANDALONE_SERVER = /standalone\/server\.js/

export class Next {
  readonly #node: NodePackage
  readonly #source: string
  readonly #output: string | undefined
  /** The directory of the build. */
  readonly #built: string
  /** The path at which clients get the scripts and the styles. */
  readonly #prefix: string

  constructor(node: NodePackage) {
    this.#node = node
    this.#source = node.project.list('next.config.{js,mjs,cjs,ts,mts}')[0] ?? 'package.json'
    const code = this.#source === 'package.json' ? '' : node.project.readCode(this.#source)
    this.#output = /\boutput\s*:\s*['"](\w+)['"]/.exec(code)?.[1]
    this.#built = /\bdistDir\s*:\s*['"](?:\.\/)?([\w./-]+)['"]/.exec(code)?.[1] ?? '.next'
    this.#prefix = `${/\bbasePath\s*:\s*['"](\/[\w./-]+)['"]/.exec(code)?.[1] ?? ''}/_next/static/`
  }

  /** The development packages without which `next start` tries to install packages. */
  get tools(): string[] {
    return /\.m?ts$/.test(this.#source) ? this.#node.tools.filter((name) => name === 'typescript') : []
  }

  /** Returns the line that starts the server, or undefined if a note says that there is none. */
  chooseStart(hasData: boolean): string | undefined {
    const { notes } = this.#node.project
    const script = this.#node.script('start')
    if (this.#output === 'export' && (script ?? 'next start').includes('next start')) {
      notes.add(
        `${this.#source} exports static files, which "next start" does not serve. Write a command that serves them`
      )
      return undefined
    }
    if (script === undefined) return 'next start'
    if (!hasData || !STANDALONE_SERVER.test(script)) return 'npm start'
    notes.add(
      `"command" is not the script "start", because the standalone server runs in another directory than "data"`
    )
    return 'next start'
  }

  /** The standalone server has its own copy of the packages that it uses. */
  isStandalone(command: string): boolean {
    return STANDALONE_SERVER.test(command)
  }

  /** Returns the commands that give the standalone server the static files, which Next.js leaves to a CDN. */
  listCopySteps(command: string): string[] {
    if (!this.isStandalone(command)) return []
    const standalone = `${this.#built}/standalone`
    const steps = [`cp -R ${this.#built}/static ${standalone}/${this.#built}/`]
    return this.#node.project.has('public') ? [...steps, `cp -R public ${standalone}/`] : steps
  }

  /** Server actions need a server, and the App Router. */
  #noteActions(): void {
    const { project } = this.#node
    if (this.#output === 'export' || !['app', 'src/app'].some((path) => project.has(path))) return
    project.notes.add(
      'if the application has server actions, set NEXT_SERVER_ACTIONS_ENCRYPTION_KEY to the same key wherever you run "deploy". Otherwise each clean build renames them, and forms that are already open fail'
    )
  }

  /** The server writes the pages that it renders next to the built ones, so these directories are scratch. */
  findOutput(command: string): Findings {
    this.#noteActions()
    const built = this.#built
    const assetsIn = (directory: string) => ({ [this.#prefix]: `${directory}/static` })
    if (this.#output === 'export') {
      const exported = built === '.next' ? 'out' : built
      return { guesses: guessed(this.#source, { include: [exported], assets: assetsIn(`${exported}/_next`) }) }
    }
    if (this.isStandalone(command)) {
      const root = `${built}/standalone`
      const values = { variables: { HOSTNAME: '127.0.0.1' }, include: [root], scratch: [`/${root}/${built}`] }
      return {
        guesses: guessed(this.#source, { ...values, assets: assetsIn(`${root}/${built}`) }),
        notes: [`the standalone server runs in ${root}, so it needs absolute paths to reach "data"`]
      }
    }
    const hasStandalone = this.#output === 'standalone'
    const unused = hasStandalone ? ['cache', 'dev', 'standalone'] : ['cache', 'dev']
    const exclude = unused.map((name) => `${built}/${name}`)
    return {
      guesses: guessed(this.#source, { include: [built], exclude, scratch: [`/${built}`], assets: assetsIn(built) }),
      notes: noteIf(
        hasStandalone,
        `the standalone output is not shipped. "next start" warns about it, but does not need it`
      )
    }
  }
}
