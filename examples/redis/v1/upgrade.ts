import { defineUpgrade } from 'upstart-peer'
import { redis } from '../recipe.ts'

const server = redis('redis-server')
export default defineUpgrade({ version: 1, description: 'Redis 7', classes: { Redis: { server } } })
