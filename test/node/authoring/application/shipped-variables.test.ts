import assert from 'node:assert/strict'
import { parseServiceFile } from '../../../../node/authoring/application/service-file.ts'
import { refuseSecretVariables } from '../../../../node/authoring/application/shipped-variables.ts'

const parse = (lines: string) => parseServiceFile('file', Buffer.from(`name: Desk\ncommand: x\nhosts: each\n${lines}`))

const SECRETS = {
  DB_PASSWORD: 'hunter2',
  JWT_SECRET: 'hunter2',
  DJANGO_SECRET_KEY: 'hunter2',
  SECRET_KEY_BASE: 'hunter2',
  github_token: 'hunter2',
  API_KEY: 'hunter2',
  CACHE: 'redis://:hunter2@cache',
  DSN: 'host=db password=hunter2',
  DATABASE_URL: 'postgres://rehearsal:hunter2@db/rehearsal'
}
const HARMLESS = {
  TOKEN_TTL: '15m',
  PASSWORD_MIN_LENGTH: '12',
  CACHE_KEY_PREFIX: 'shop',
  SECRET_KEY_FILE: '/etc/desk/key',
  SEND_TOKEN: 'false',
  DB_PASSWORD: '',
  API_KEY: 'key-for-rehearsal',
  DATABASE_URL: 'postgres://shop@db/shop',
  CDN: 'https://cdn.example.org/d41d8cd98f00b204e9800998ecf8427e/'
}

for (const [key, write] of Object.entries({
  variables: (variables: object) => `variables: ${JSON.stringify(variables)}`,
  'rehearse.variables': (variables: object) => `rehearse: { variables: ${JSON.stringify(variables)} }`
}))
  describe(`secrets in "${key}"`, () => {
    it('U31: a value that may be a real secret is refused, and is not quoted', () => {
      for (const [name, value] of Object.entries(SECRETS)) {
        const service = parse(write({ [name]: value }))
        const message = new RegExp(`^(?!.*hunter2)file:4:\\d+: ${key}: .* a secret in ${name}\\b`)
        assert.throws(() => refuseSecretVariables(service), { name: 'Malformed', message })
      }
    })

    it('U31: an ordinary setting is accepted', () => {
      assert.doesNotThrow(() => refuseSecretVariables(parse(write(HARMLESS))))
    })

    it('U31: the author can mark a name as public, which does not change the release', () => {
      const lines = write({ MAP_TOKEN: 'pk.1', DB_PASSWORD: 'hunter2' })
      const partly = parse(`${lines}\npublicVariables: MAP_TOKEN`)
      assert.throws(() => refuseSecretVariables(partly), /a secret in DB_PASSWORD\b/)
      const marked = parse(`${lines}\npublicVariables: [MAP_TOKEN, DB_PASSWORD]`)
      refuseSecretVariables(marked)
      assert.deepEqual(marked.settings, parse(lines).settings)
    })
  })
