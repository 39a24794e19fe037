exports.greet = (greeting, name) => `${greeting} from ${name}\n`;
