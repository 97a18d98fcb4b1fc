/**
 * Validation of HTTP requests against the schemas of their routes. Ajv is loaded, and each schema compiled,
 * at the first request that needs it, to keep both out of the start of a single node.
 *
 * Schemas must name headers in lower case: fastify converts the names only for its default compiler.
 */
import { createRequire } from 'node:module';
import type AjvCompiler from '@fastify/ajv-compiler';
import type { FastifySchemaCompiler, FastifySchemaValidationError, FastifyServerOptions } from 'fastify';
import { limitMessage } from '../../store/limit-errors.ts';
import { NODE_LIMIT_ERRORS } from '../limit-errors.ts';

/**
 * By default fastify drops unknown fields and converts values of other types: a misspelt "learner" would add
 * a voter. Checking the schemas themselves and optimizing their code would only delay the first request.
 */
const AJV_OPTIONS: AjvCompiler.Options = {
  removeAdditional: false,
  coerceTypes: false,
  validateSchema: false,
  code: { optimize: false },
};

let compile: ReturnType<typeof loadCompiler> | undefined;

function loadCompiler(): ReturnType<AjvCompiler.BuildCompilerFromPool> {
  const ajvCompiler = createRequire(import.meta.url)('@fastify/ajv-compiler') as typeof AjvCompiler;
  return ajvCompiler()({}, { customOptions: AJV_OPTIONS });
}

/** Loading Ajv blocks the event loop for a hundred files, which can cost a busy leader its leadership. */
export function preloadValidation(): void {
  compile ??= loadCompiler();
}

const compileLazily: FastifySchemaCompiler<object> = (route) => {
  let validate: ReturnType<ReturnType<typeof loadCompiler>> | undefined;
  const validateLazily: ReturnType<FastifySchemaCompiler<object>> = (data) => {
    validate ??= (compile ??= loadCompiler())(route);
    const valid = validate(data) === true;
    validateLazily.errors = validate.errors ?? null;
    for (const error of validate.errors ?? []) {
      if (isLimitError(error))
        error.message = rangeMessage(error, route.httpPart, route.schema as Schema, data);
      if (route.httpPart === 'querystring') addDescription(error, route.schema as Schema);
    }
    return valid;
  };
  return validateLazily;
};

/** Whether a number or a length is out of range. The message of such an error names the field itself. */
export function isLimitError({ keyword }: FastifySchemaValidationError): boolean {
  return /^(?:min|max)(?:imum|Items|Length)$/.test(keyword);
}

/** The `title` of a list's schema names its items. */
function rangeMessage(
  { keyword, instancePath, params }: FastifySchemaValidationError,
  part: string | undefined,
  { properties }: Schema,
  data: unknown,
): string {
  const path = instancePath.split('/').slice(1);
  const name = path.join('/');
  const value = path.reduce((parent, key) => (parent as Record<string, unknown> | undefined)?.[key], data);
  const bound = `${keyword.startsWith('max') ? 'at most' : 'at least'} ${Number(params['limit'])}`;
  const subject = `the ${part === 'body' ? 'field' : part === 'headers' ? 'header' : 'parameter'} "${name}"`;
  if (typeof value === 'string') return `${subject} has ${value.length} characters; use ${bound}`;
  if (!Array.isArray(value)) return `${subject} is ${Number(value)}; use ${bound}`;
  const title = properties?.[name]?.['title'];
  return typeof title === 'string'
    ? limitMessage(NODE_LIMIT_ERRORS.items, value.length, title, bound)
    : `${subject} has ${value.length} items; send ${bound}`;
}

/** The description of an invalid or missing query parameter gives its meaning and unit. */
function addDescription(
  error: { readonly instancePath: string; readonly params: Record<string, unknown>; message?: string },
  { properties }: Schema,
): void {
  const missing = error.params['missingProperty'];
  const description =
    properties?.[typeof missing === 'string' ? missing : error.instancePath.slice(1)]?.['description'];
  if (typeof description === 'string') error.message = `${error.message ?? 'is invalid'}: ${description}`;
}

type Factories = NonNullable<NonNullable<FastifyServerOptions['schemaController']>['compilersFactory']>;

/** The `schemaController` option of fastify. Response schemas serve only the OpenAPI document. */
export const LAZY_SCHEMAS: { readonly compilersFactory: Factories } = {
  // fastify's types for these factories describe Ajv's functions, not what it passes and accepts.
  compilersFactory: {
    buildValidator: () => compileLazily,
    buildSerializer: () => () => JSON.stringify,
  } as unknown as Factories,
};

/** A JSON schema. */
export interface Schema {
  readonly type?: string;
  readonly properties?: Readonly<Record<string, Schema>>;
  readonly [keyword: string]: unknown;
}

/** An object without other fields: a misspelt condition must not go unnoticed. */
export function strictObject(
  properties: Readonly<Record<string, Schema>>,
  required: readonly string[] = [],
): Schema {
  return { type: 'object', properties, required, additionalProperties: false };
}
