// Makes types from the OpenAPI document that a node serves.

import { writeFileSync } from 'node:fs';
import openapiTS, { astToString } from 'openapi-typescript';
import { startCluster } from './cluster.js';

const cluster = await startCluster(1);
const document = await fetch(`${cluster.users[0]}/openapi.json`).then((answer) => answer.json()).finally(cluster.stop);
writeFileSync('types/openapi.d.ts', astToString(await openapiTS(document, { defaultNonNullable: false })));
