/** Generates the JSON Schema of the service file, for editors. */
import { z } from 'zod'
import { serviceSchema } from '../../../node/authoring/application/service-file.ts'

const LISTS = ['include', 'exclude', 'data', 'scratch', 'names', 'publicVariables']

export function serviceSchemaFile(): string {
  const schema = z.toJSONSchema(serviceSchema, {
    target: 'draft-7',
    io: 'input',
    override: ({ jsonSchema, path }) => {
      // YAML gives these values other types, and the file takes them as they are written.
      if (path.join('.').endsWith('properties.variables.additionalProperties'))
        jsonSchema.type = ['string', 'number', 'boolean'] as never
      // A single value may stand for a list of paths or names.
      if (jsonSchema.type === 'array' && LISTS.includes(String(path.at(-1))))
        jsonSchema.type = ['array', 'string'] as never
    }
  })
  return `${JSON.stringify({ title: 'upstart-service.yaml', ...schema }, null, 2)}\n`
}
