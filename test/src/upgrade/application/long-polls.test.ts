import assert from 'node:assert/strict'
import { isLongPoll, longPollsSchema } from '../../../../src/upgrade/application/long-polls.ts'

describe('the paths of long polls (SPEC Y56)', () => {
  it('match whole paths, whatever the query or a trailing slash', () => {
    const paths = ['/poll', '/socket.io/', '/rooms/*/events']
    for (const target of ['/poll', '/poll/', '/poll?after=/7', '/socket.io/?EIO=4', '/rooms/7/events'])
      assert.ok(isLongPoll(paths, target), target)
    for (const target of ['/', '/polls', '/poll/7', '/a/poll', '/rooms/events', '/rooms/7/8/events', '/?/poll'])
      assert.ok(!isLongPoll(paths, target), target)
  })

  it('may name their parameters as routers do', () => {
    const paths = longPollsSchema.parse(['/rooms/:id', '/:team/jobs/:id.json/wait', '/v1/jobs:wait'])
    assert.deepEqual(paths, ['/rooms/*', '/*/jobs/*/wait', '/v1/jobs:wait'])
  })

  it('are refused if they could never match', () => {
    assert.ok(longPollsSchema.safeParse(['/', '/a.php', '/*/poll/', '/v1/jobs:wait']).success)
    for (const path of ['', 'poll', 'GET /poll', '/poll?wait=1', '/poll*', '/a/**', '//poll', '/rooms/{id}'])
      assert.match(longPollsSchema.safeParse([path]).error?.message ?? '', /write a path without a query/, path)
  })
})
