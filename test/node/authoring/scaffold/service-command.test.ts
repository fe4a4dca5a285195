import assert from 'node:assert/strict'
import { formatCommand } from '../../../../node/authoring/scaffold/service-command.ts'

describe('the command of a running service', () => {
  it('the values of secret options become variables, whatever prefix the option has', () => {
    const words = ['x', '--password', 'a', '--token=b', '--admin-api-key', 'c', '--requirepass', 'd', '--dir', 'e']
    assert.deepEqual(formatCommand(words).secrets, { PASSWORD: 'a', TOKEN: 'b', ADMIN_API_KEY: 'c', REQUIREPASS: 'd' })
  })

  it('the whole password of each URL becomes a variable, unless it is one already', () => {
    const { text, secrets } = formatCommand(['smtp://a@b.org:c@d@mail,redis://:e@cache', 'redis://:$PASSWORD@cache'])
    assert.deepEqual(secrets, { LOGIN_PASSWORD: 'c@d', LOGIN_PASSWORD_2: 'e' })
    assert.match(text, /^'?smtp:\/\/a@b\.org:'?"\$\{LOGIN_PASSWORD\}"'?@mail,.*_2\}"'?@cache'? ".*PASSWORD@cache"$/)
    assert.deepEqual(formatCommand(['redis://shop:#secret@cache']).secrets, { LOGIN_PASSWORD: '#secret' })
  })
})
