/**
 * Gitea from conda-forge, with SQLite. It looks for migrations whenever it starts, but these two versions have the same schema.
 * It also writes secrets and absolute paths into its configuration file, which therefore has to be data.
 */
import { join } from 'node:path'
import type { Driver } from '../driver.ts'
import type { Http } from '../http.ts'
import type { Project } from '../project.ts'
import type { ServiceFile } from '../service-file.ts'

const OLD = '1.25.4'
const NEW = '1.25.5'
const REPOSITORY = '/api/v1/repos/ann/notes'
const FAULTY_TEMPLATE = 'custom/templates/custom/footer.tmpl'
const COMMAND = 'cp -n app.ini data/ && bin/gitea web --work-path "$PWD" --config "$PWD/data/app.ini" --port $PORT'

const SETTINGS = `RUN_MODE = prod
I_AM_BEING_UNSAFE_RUNNING_AS_ROOT = ${process.getuid!() === 0}

[server]
HTTP_ADDR = 127.0.0.1
DISABLE_SSH = true
OFFLINE_MODE = true

[database]
DB_TYPE = sqlite3
SQLITE_JOURNAL_MODE = WAL

[security]
INSTALL_LOCK = true

[api]
MAX_RESPONSE_ITEMS = 100000

[cron.update_checker]
ENABLED = false
`

async function install(project: Project, version: string): Promise<void> {
  const directory = await project.cached(`gitea-${version}`, async (into) => {
    await project.require('micromamba --version', 'install micromamba, which fetches Gitea from conda-forge')
    const source = ['--override-channels', '--channel', 'conda-forge', '--no-deps', `gitea=${version}`]
    await project.run('micromamba', 'create', '--quiet', '--yes', '--prefix', join(into, 'conda'), ...source)
  })
  await project.run('install', '-D', join(directory, 'conda/bin/gitea'), 'bin/gitea')
}

function label(project: Project, text: string, version: string): string {
  project.write({ 'custom/public/assets/release.txt': text })
  return `${text} on ${version}`
}

/** Gitea prefers the working directory that it has stored to the one on its command line. */
const forgetWorkPath = (file: ServiceFile): void =>
  file.prepend("cp -n app.ini data/ && sed -i '/^WORK_PATH/d' data/app.ini")

/** The first user who signs up becomes the administrator. */
async function signUp(http: Http): Promise<void> {
  const password = crypto.randomUUID()
  await http.postForm('/user/sign_up', { user_name: 'ann', email: 'ann@example.org', password, retype: password })
  http.headers['authorization'] = `Basic ${btoa(`ann:${password}`)}`
  const token = { name: 'client', scopes: ['all'] }
  const { sha1 } = await http.postJson<{ sha1: string }>('/api/v1/users/ann/tokens', token)
  http.headers['authorization'] = `token ${sha1}`
}

export const gitea: Driver = {
  name: 'gitea',
  processes: /^\S*bin\/gitea web/,
  pages: ['/explore/repos', `${REPOSITORY}/issues/1`],
  cause: 'function "Copyright" not defined',

  async create(project) {
    await install(project, OLD)
    project.write({ '.gitignore': '/bin\n/data\n', 'app.ini': SETTINGS })
    return label(project, 'first', OLD)
  },

  changeCode: async (project) => label(project, 'second', OLD),
  addFault: (project) => project.write({ [FAULTY_TEMPLATE]: '{{Copyright}}\n' }),
  removeFault: (project) => project.remove(FAULTY_TEMPLATE),

  async addMigration(project) {
    await install(project, NEW)
    return label(project, 'third', NEW)
  },

  complete(file) {
    file.fill('command', COMMAND)
    file.list('include', ['bin/gitea'])
    file.list('data', ['data', '.ssh/'])
  },

  workarounds: { halted: forgetWorkPath, dead: forgetWorkPath },

  async connect(http) {
    await signUp(http)
    await http.postJson('/api/v1/user/repos', { name: 'notes', auto_init: true })
    return {
      // A commit runs git and its hooks, which is too slow for every write.
      write: (key) =>
        key.endsWith('25')
          ? http.postJson(`${REPOSITORY}/contents/${key}`, { content: btoa(key) })
          : http.postJson(`${REPOSITORY}/issues`, { title: key }),
      dump: async () =>
        (await http.get(`${REPOSITORY}/issues?limit=100000`)) + (await http.get(`${REPOSITORY}/git/trees/main`)),
      async readRelease() {
        const text = await http.get('/assets/release.txt')
        return `${text} on ${JSON.parse(await http.get('/api/v1/version')).version}`
      }
    }
  }
}
