/** A temporary directory in which the real apt and dpkg manage a few empty packages. Other programs are only recorded. */
import { spawnSync } from 'node:child_process'
import { createHash } from 'node:crypto'
import { appendFileSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'

const DIRECTORIES = [
  'run',
  'proc',
  'etc/apt/apt.conf.d',
  'etc/apt/preferences.d',
  'var/log/apt',
  'var/lib/dpkg/updates'
]

export class AptHost {
  readonly root = mkdtempSync(join(tmpdir(), 'apt-host-'))
  readonly owner = process.getuid!()
  readonly performed: string[] = []
  /** The result of the programs that are only recorded. */
  succeeds = true
  /** The units that are not active. A restart makes a unit active again, if it succeeds. */
  readonly stopped = new Set<string>()

  constructor() {
    for (const one of [...DIRECTORIES, 'var/lib/apt/lists/partial', 'var/cache/apt/archives/partial'])
      mkdirSync(join(this.root, one), { recursive: true })
    this.write('var/lib/dpkg/status', '')
    this.write('proc/locks', '')
    this.write('repository/Packages', '')
    this.write('etc/apt/sources.list', `deb [trusted=yes] copy:${this.root}/repository ./\n`)
    this.write('.dpkg.cfg', `force-not-root\nforce-script-chrootless\nforce-unsafe-io\nlog ${this.root}/var/log/dpkg\n`)
    this.write('apt.conf', `Dir "${this.root}/";\nAPT::Sandbox::User "root";\nDpkg::Options:: "--root=${this.root}";\n`)
  }

  write(path: string, text: string): void {
    mkdirSync(dirname(join(this.root, path)), { recursive: true, mode: 0o755 })
    writeFileSync(join(this.root, path), text, { mode: 0o755 })
  }

  /** Adds a second source, whose name makes it a security archive. */
  addSecurityArchive(): void {
    this.write('security/Release', 'Suite: stable-security\n')
    this.write('security/Packages', '')
    this.write('etc/apt/sources.list.d/security.list', `deb [trusted=yes] copy:${this.root}/security ./\n`)
  }

  publish(
    name: string,
    version: string,
    fields = '',
    files: Record<string, string> = {},
    archive = 'repository'
  ): void {
    const stem = `${archive}/${name}_${version}`
    const control = `Package: ${name}\nVersion: ${version}\nArchitecture: all\nMaintainer: none\nDescription: none\n${fields}`
    for (const [path, text] of Object.entries({ ...files, 'DEBIAN/control': control }))
      this.write(`${stem}/${path}`, text)
    this.expect('dpkg-deb', '-Znone', '--build', join(this.root, stem))
    const bytes = readFileSync(join(this.root, `${stem}.deb`))
    const hash = createHash('sha256').update(bytes).digest('hex')
    const stanza = `${control}Filename: ./${name}_${version}.deb\nSize: ${bytes.length}\nSHA256: ${hash}\n\n`
    appendFileSync(join(this.root, archive, 'Packages'), stanza)
  }

  install(name: string, fields = '', files: Record<string, string> = {}): void {
    this.publish(name, '1', fields, files)
    this.expect('dpkg', `--root=${this.root}`, '--install', join(this.root, `repository/${name}_1.deb`))
  }

  get versions(): string {
    return this.expect('dpkg-query', '--show').trim().replaceAll('\t', ' ').replaceAll('\n', ', ')
  }

  expect(...words: string[]): string {
    const { code, stdout, stderr } = this.#spawn(words)
    if (code !== 0) throw new Error(`${words.join(' ')}: ${stderr}`)
    return stdout
  }

  async run(words: readonly string[]) {
    if (words[0] === 'systemctl')
      return { code: 0, stdout: this.stopped.has(words.at(-1)!) ? 'failed\n' : 'active\n', stderr: '' }
    return words[0] === 'sync' ? { code: 0, stdout: '', stderr: '' } : this.#spawn(words)
  }

  perform(words: readonly string[]): boolean {
    if (words[0] === 'dpkg') return this.#spawn(['dpkg', `--root=${this.root}`, ...words.slice(1)]).code === 0
    if (words[0] === 'apt-get') return this.#spawn(words).code === 0
    this.performed.push(words.slice(1).join(' '))
    if (words[1]!.endsWith('restart') && this.succeeds) this.stopped.delete(words.at(-1)!)
    return this.succeeds
  }

  remove(): void {
    rmSync(this.root, { recursive: true })
  }

  #spawn([program, ...args]: readonly string[]) {
    const places = { HOME: this.root, APT_CONFIG: `${this.root}/apt.conf`, DPKG_ADMINDIR: `${this.root}/var/lib/dpkg` }
    const env = { ...places, PATH: '/usr/sbin:/usr/bin:/sbin:/bin', LC_ALL: 'C.UTF-8' }
    const { status, stdout, stderr } = spawnSync(program!, args, { env, encoding: 'utf8' })
    return { code: status ?? 1, stdout, stderr }
  }
}
