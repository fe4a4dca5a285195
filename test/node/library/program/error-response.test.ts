import assert from 'node:assert/strict'
import { describeResponse } from '../../../../node/library/program/http-request.ts'

describe('the description of an error response', () => {
  const pages = {
    'status 500: Error: TypeError: "a" is null':
      '<!DOCTYPE html>\n<html lang="en"><head><title>Error</title></head><pre>TypeError: &quot;a&quot; is null<br> &nbsp;at main',
    'status 500: Database Error: The table posts is missing':
      '<html><!-- a > b --><title>Database Error</title><style>p { top: 0 }</style><h1>Database Error</h1><p>The table <b>posts</b>\n is missing',
    'status 500: expected <value>': 'expected <value>\n',
    'status 500': '<html><script>start()'
  }
  for (const [expected, page] of Object.entries(pages))
    it(`reads "${expected}"`, () => assert.equal(describeResponse(500, Buffer.from(page)), expected))
})
