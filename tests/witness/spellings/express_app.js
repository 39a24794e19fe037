/* An Express application with default settings, for spellings_witness.py. */
const app = require('express')();

const admin = require('express').Router();
admin.all(['/', '/users'], (request, response) => response.set('X-Private', '1').end());
app.use('/admin', admin);
app.all(['/metrics', '/teams/:id/keys', '/users\\:delete'], (request, response) => response.set('X-Private', '1').end());
app.use((request, response) => response.end());
app.listen(Number(process.argv[2]), '127.0.0.1');
