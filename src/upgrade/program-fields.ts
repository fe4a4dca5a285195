/**
 * The fields that programs have in common, whether they are objects, migrations or servers: the command, its files and its
 * environment variables (SPEC Y1).
 */
import { z } from 'zod'
import { filePathSchema } from './permissions.ts'

const MAX_ARGUMENTS = 64
const MAX_NAMED = 64
const MAX_VARIABLES = 256

export const filesSchema = z
  .array(
    z
      .string()
      .max(200)
      .regex(/^\.\/[^\0]+$/, 'a file or directory is named by its path beside upgrade.ts: "./server.py"')
  )
  .max(MAX_NAMED)

export const commandSchema = z
  .array(
    z
      .string()
      .max(4000)
      .regex(/^[^\0]*$/)
  )
  .min(1, 'the name of the program, and its arguments')
  .max(MAX_ARGUMENTS)

const patternsSchema = z
  .array(
    z
      .string()
      .min(1)
      .max(200)
      .regex(/^(?!\/|\.\.(\/|$))[^\0]+$/, 'a pattern is relative to the directory of upgrade.ts: "service/**/*.map"')
  )
  .max(MAX_NAMED)

const environmentSchema = z.strictObject({
  file: filePathSchema,
  names: z
    .array(z.string().regex(/^[A-Za-z_]\w*$/, 'the name of a variable'))
    .max(MAX_VARIABLES)
    .default([])
})

export const transformProgramSchema = z.strictObject({
  command: commandSchema,
  files: filesSchema.default([]),
  exclude: patternsSchema.optional(),
  environment: environmentSchema.optional()
})
