// The public API. ../run makes openapi.d.ts from the document that a node serves.

type Paths = import('./openapi').paths;
type Schemas = import('./openapi').components['schemas'];
type Method = 'get' | 'post' | 'put' | 'patch' | 'delete';

type PathsWith<M extends Method> = { [P in keyof Paths]: Paths[P][M] extends { responses: unknown } ? P : never }[keyof Paths];
type JSONOf<T> = T extends { content: { 'application/json': infer Body } } ? Body : undefined;
type Answer<Operation> = Operation extends { responses: infer R } ? JSONOf<R[keyof R & (200 | 201 | 202 | 204)]> : never;
type Input<Operation> = Operation extends { parameters: infer P; requestBody?: infer B } ? Pick<P, keyof P & ('path' | 'query')> & { body?: JSONOf<B> } : never;

type Key = Schemas['APIKey'] & { revoked_at?: string | null };
type Organization = Omit<Schemas['Organization'], 'role'> & { role?: string | null; deleted_at?: string | null };
type Owner = Schemas['Owner'];
type Role = Schemas['Member']['role'];
type Explanation = Answer<Paths['/api/v1/organizations/{id}/why']['post']> & { requests?: RequestRecord[] }; // for operators
type Usage = Answer<Paths['/api/v1/organizations/{id}/usage']['get']>;
type Top = Answer<Paths['/api/v1/organizations/{id}/usage/top']['get']>;
