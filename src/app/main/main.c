/* The program: but for its spawner, everything is in the table of commands (cli/cli.h). */
#include "cli/cli.h"
#include "shim/spawner.h"

int main(int argc, char **argv)
{
    spawner_main(argc, argv);
    return cli_main(argc, argv);
}
