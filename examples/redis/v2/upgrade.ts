import { defineUpgrade } from 'upstart-peer'
import { redis } from '../recipe.ts'

const server = { ...redis('bin/redis-server'), directory: './service' as const, beforeStop: ['./hand-over.sh'] }
// Redis 7 cannot read the files of Redis 8.
export default defineUpgrade({ version: 2, description: 'Redis 8', classes: { Redis: { server, undo: 'never' } } })
