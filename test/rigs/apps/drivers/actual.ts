/** The sync server of Actual Budget. It migrates its data when it starts, and the older version refuses the migrated data. */
import type { Driver } from '../driver.ts'
import type { Http } from '../http.ts'
import type { Project } from '../project.ts'

const OLD = '25.6.0'
const NEW = '26.8.1'
const FILE = 'budget'
const EPOCH = '1970-01-01T00:00:00.000Z-0000-0000000000000000'

async function install(project: Project, version: string): Promise<string> {
  await project.installPackages({
    name: 'budget',
    private: true,
    scripts: { start: 'actual-server' },
    dependencies: { '@actual-app/sync-server': version },
    // These versions include their compiled code for every Node.js, so nothing is downloaded or compiled.
    overrides: { bcrypt: '6.0.0', 'better-sqlite3': '13.2.0' }
  })
  return version
}

function configure(project: Project, loginMethod: string): void {
  project.write({ 'config.json': JSON.stringify({ loginMethod, upload: { fileSizeLimitMB: 40 } }) })
}

/** Encodes a field of a Protocol Buffers message. The value must be shorter than 128 bytes. */
const field = (number: number, value: string | Buffer): Buffer =>
  Buffer.concat([Buffer.from([number * 8 + 2, value.length]), Buffer.from(value)])

/** Creates the account and an empty budget. @returns the budget's sync group */
async function createBudget(http: Http): Promise<string> {
  const password = crypto.randomUUID()
  const { data } = await http.postJson<{ data: { token: string } }>('/account/bootstrap', { password })
  http.headers['x-actual-token'] = data.token
  const { body } = await http.send('POST', '/sync/upload-user-file', 'an empty budget', {
    'content-type': 'application/encrypted-file',
    'x-actual-name': 'Household',
    'x-actual-file-id': FILE,
    'x-actual-format': '2'
  })
  return JSON.parse(body).groupId
}

export const actual: Driver = {
  name: 'actual',
  processes: /^\S*node \S*actual-server/,
  pages: ['/budget', '/sync/list-user-files'],
  cause: 'loginMethod: must be one of the possible values',
  isIrreversible: true,

  create(project) {
    project.write({ '.gitignore': '/node_modules\n/data\n' })
    return install(project, OLD)
  },

  async changeCode(project) {
    configure(project, 'password')
    return OLD
  },

  addFault: (project) => configure(project, 'passkey'),
  removeFault: (project) => configure(project, 'password'),
  addMigration: (project) => install(project, NEW),

  complete(file) {
    file.list('data', ['data'])
  },

  workarounds: {},

  async connect(http) {
    const group = await createBudget(http)
    const sync = async (since: string, ...messages: Buffer[]): Promise<string> => {
      const request = Buffer.concat([...messages, field(2, FILE), field(3, group), field(6, since)])
      return (await http.send('POST', '/sync/sync', request, { 'content-type': 'application/actual-sync' })).body
    }
    return {
      async write(key) {
        const timestamp = `${new Date().toISOString()}-0000-0123456789abcdef`
        await sync(timestamp, field(1, Buffer.concat([field(1, timestamp), field(3, key)])))
      },
      dump: () => sync(EPOCH),
      readRelease: async () => JSON.parse(await http.get('/info')).build.version
    }
  }
}
